#include "services/api/status/health_service.h"

#include <memory>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/etcd/methods.h"
#include "services/api/wire/error_table.h"

namespace synod::api {

class HealthService::CheckCall final : public GrpcCall {
 public:
  CheckCall(const GrpcCallArgs& args, HealthService* service) : GrpcCall(args), service_(service) {
    SetMaxMessageBytes(kMaxRequestBytes);
  }

 private:
  static constexpr size_t kMaxRequestBytes = 4 << 10;

  bool AwaitsWholeRequest() const override { return true; }
  void OnMessage(absl::string_view bytes) override {
    request_parsed_ = Decode(bytes, request_).ok();
  }
  void OnHalfClose() override {
    if (!request_parsed_)
      return Finish(absl::InvalidArgumentError("synod: the request cannot be parsed"));
    if (!service_->service_names_.contains(request_.service())) {
      return Finish(
          absl::NotFoundError(absl::StrCat("unknown service '", request_.service(), "'")));
    }
    absl::MutexLock lock(&service_->mutex_);
    Finish(absl::OkStatus(), {}, GrpcFrame(service_->CurrentStatus()));
  }
  void OnCancel() override { Finish(absl::CancelledError()); }

  HealthService* const service_;
  Request request_;
  bool request_parsed_ = false;
};

HealthService::HealthService(std::set<std::string> services)
    : service_names_([&] {
        services.insert("");
        return std::move(services);
      }()) {}

void HealthService::Register(GrpcMethods& methods) {
  methods[etcd::GetMethodInfo(etcd::Method::kHealthCheck).path] = [this](const GrpcCallArgs& args) {
    return std::make_unique<CheckCall>(args, this);
  };
  methods[etcd::GetMethodInfo(etcd::Method::kHealthWatch).path] = [this](const GrpcCallArgs& args) {
    return std::make_unique<Watch>(args, this);
  };
}

void HealthService::SetServing(bool serving) {
  absl::MutexLock lock(&mutex_);
  if (serving == serving_ || shut_down_) return;
  serving_ = serving;
  Publish();
}

void HealthService::Shutdown() {
  absl::MutexLock lock(&mutex_);
  serving_ = false;
  shut_down_ = true;
  Publish();
  for (const auto& [watch, is_known_service] : watches_)
    watch->End(ToStatus(group::Failure::kStopped));
}

void HealthService::OnOpen(Watch* watch, const Request& request) {
  absl::MutexLock lock(&mutex_);
  const bool is_known_service = service_names_.contains(request.service());
  watches_[watch] = is_known_service;
  Response response = CurrentStatus();
  // An unknown service stays unknown, because the set of services never changes.
  if (!is_known_service) response.set_status(Response::SERVICE_UNKNOWN);
  watch->Publish(std::move(response));
  if (shut_down_) watch->End(ToStatus(group::Failure::kStopped));
}

void HealthService::OnDestroyed(Watch* watch) {
  absl::MutexLock lock(&mutex_);
  watches_.erase(watch);
}

HealthService::Response HealthService::CurrentStatus() const {
  Response health_response;
  health_response.set_status(serving_ ? Response::SERVING : Response::NOT_SERVING);
  return health_response;
}

void HealthService::Publish() {
  for (const auto& [watch, is_known_service] : watches_) {
    if (is_known_service) watch->Publish(CurrentStatus());
  }
}

}  // namespace synod::api
