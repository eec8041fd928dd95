#include "balancer/control/registry_watcher.h"

#include <grpcpp/grpcpp.h>

#include <atomic>
#include <nlohmann/json.hpp>
#include <set>
#include <thread>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/notification.h"
#include "balancer/control/from_proto.h"
#include "common/base/status_macros.h"
#include "common/base/steady_wait.h"
#include "common/etcd/metadata.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"

namespace synod::balancer {
namespace {

namespace pb = etcdserverpb;

constexpr absl::Duration kRelistInterval = absl::Seconds(2);
constexpr absl::Duration kMinListInterval = absl::Milliseconds(20);
constexpr absl::Duration kListRetryDelay = absl::Milliseconds(200);
constexpr absl::Duration kLoginRetryDelay = absl::Seconds(2);  // A login is expensive for the node.
constexpr absl::Duration kStoreCallTimeout = absl::Seconds(3);

// Returns an empty string if `value` is not a valid registration.
std::string ParseRegistration(const std::string& value) {
  const auto json = nlohmann::json::parse(value, nullptr, /*allow_exceptions=*/false);
  const auto field = json.find(json.contains("Addr") ? "Addr" : "addr");
  if (field == json.end() || !field->is_string()) return "";
  const absl::StatusOr<HostPort> address = ParseHostPort(field->get<std::string>());
  return address.ok() && address->port != 0 ? address->ToString() : "";
}

// A watch that calls `on_change` at its first event or when it fails. The destructor cancels it.
class ChangeWatch final : public grpc::ClientBidiReactor<pb::WatchRequest, pb::WatchResponse> {
 public:
  ChangeWatch(pb::Watch::Stub& stub, std::unique_ptr<grpc::ClientContext> context,
              pb::WatchRequest request, std::function<void(bool failed)> on_change)
      : context_(std::move(context)),
        request_(std::move(request)),
        on_change_(std::move(on_change)) {
    stub.async()->Watch(context_.get(), this);
    StartWrite(&request_);
    StartRead(&response_);
    StartCall();
  }
  ~ChangeWatch() override {
    context_->TryCancel();
    ended_.WaitForNotification();
  }

 private:
  void OnReadDone(bool ok) override {
    if (ok && response_.events().empty() && response_.compact_revision() == 0)
      return StartRead(&response_);
    on_change_(/*failed=*/!ok);
  }
  void OnDone(const grpc::Status&) override { ended_.Notify(); }

  const std::unique_ptr<grpc::ClientContext> context_;
  const pb::WatchRequest request_;
  const std::function<void(bool failed)> on_change_;
  pb::WatchResponse response_;
  absl::Notification ended_;
};

class GrpcRegistryWatcher final : public RegistryWatcher {
 public:
  GrpcRegistryWatcher(std::shared_ptr<const Control> store, std::string prefix, Logger* log,
                      Callback on_result)
      : store_(std::move(store)),
        prefix_(std::move(prefix)),
        log_(log),
        on_result_(std::move(on_result)) {}

  ~GrpcRegistryWatcher() override {
    Signal(stopping_);
    thread_.join();
  }

 private:
  void Run() {
    // The store's pool may have started at the same moment.
    for (int i = 0; i < 50 && !stopping_; ++i) {
      if (store_->AwaitReady(kMinListInterval)) break;
    }
    while (!stopping_) {
      const absl::StatusOr<pb::RangeResponse> list = List();
      if (stopping_) return;
      if (list.ok()) {
        on_result_(Addresses(*list));
        AwaitChange(list->header().revision());
      } else {
        on_result_(list.status());
        channel_ = nullptr;
        Await(stopping_, absl::IsUnavailable(list.status()) ? kListRetryDelay : kLoginRetryDelay);
      }
    }
  }

  // Moves to the next ready node unless the current one is usable.
  absl::Status Connect() {
    const std::shared_ptr<const View> view = store_->view();
    const BackendAccess access = store_->access();
    if (std::exchange(access_, access) != access) {
      channel_ = nullptr;
      token_.clear();
    }
    cluster_uuid_ = view->cluster_uuid;
    const Backend* const current = view->Find(address_);
    if (channel_ != nullptr && current != nullptr && current->state == BackendState::kReady)
      return absl::OkStatus();
    for (size_t i = 0; i < view->backends.size(); ++i) {
      const Backend& node = view->backends[++node_index_ % view->backends.size()];
      if (node.state != BackendState::kReady) continue;
      address_ = node.address;
      channel_ = access_.Connect(address_, kStoreCallTimeout);
      return absl::OkStatus();
    }
    return absl::UnavailableError(absl::StrCat("pool ", view->pool, " has no ready backend"));
  }

  absl::StatusOr<pb::RangeResponse> List() {
    RETURN_IF_ERROR(Connect());
    pb::RangeRequest request;
    request.set_key(prefix_);
    request.set_range_end(range_end());
    pb::RangeResponse response;
    const auto stub = pb::KV::NewStub(channel_);
    const auto list = [&](auto* context, auto done) {
      stub->async()->Range(context, &request, &response, std::move(done));
    };
    absl::Status status = Call(list);
    // etcd reports a missing or outdated token as InvalidArgument.
    const bool is_denied = absl::IsUnauthenticated(status) || absl::IsPermissionDenied(status) ||
                           absl::IsInvalidArgument(status);
    if (is_denied && !access_.user.empty()) {
      RETURN_IF_ERROR(LogIn());
      status = Call(list);
    }
    RETURN_IF_ERROR(status);
    return response;
  }

  absl::Status LogIn() {
    pb::AuthenticateRequest request;
    request.set_name(access_.user);
    request.set_password(access_.password);
    pb::AuthenticateResponse response;
    const auto stub = pb::Auth::NewStub(channel_);
    token_.clear();
    RETURN_IF_ERROR(Call([&](auto* context, auto done) {
      stub->async()->Authenticate(context, &request, &response, std::move(done));
    }));
    token_ = response.token();
    return absl::OkStatus();
  }

  std::vector<std::string> Addresses(const pb::RangeResponse& list) {
    std::vector<std::string> addresses;
    const std::set<std::string> reported_keys = std::exchange(invalid_keys_, {});
    for (const mvccpb::KeyValue& entry : list.kvs()) {
      if (std::string address = ParseRegistration(entry.value()); !address.empty()) {
        addresses.push_back(std::move(address));
        continue;
      }
      invalid_keys_.insert(entry.key());
      if (reported_keys.contains(entry.key())) continue;
      log_->Warn("ignoring invalid registration")
          .With("key", entry.key())
          .With("expected", R"({"Addr":"host:port"})");
    }
    return addresses;
  }

  void AwaitChange(int64_t revision) {
    pb::WatchRequest request;
    request.mutable_create_request()->set_key(prefix_);
    request.mutable_create_request()->set_range_end(range_end());
    request.mutable_create_request()->set_start_revision(revision + 1);
    std::atomic<bool> changed = false;
    const auto stub = pb::Watch::NewStub(channel_);
    std::atomic<bool> has_failed = false;
    const ChangeWatch watch(*stub, NewContext(), std::move(request), [&](bool failed) {
      has_failed = failed;
      Signal(changed);
    });
    Await(changed, kRelistInterval);
    Await(stopping_, has_failed ? kListRetryDelay : kMinListInterval);
  }

  // Makes a unary call that the destructor can interrupt. A timeout is reported as Unavailable.
  template <class Start>
  absl::Status Call(const Start& start) {
    const std::unique_ptr<grpc::ClientContext> context = NewContext();
    grpc::Status status;
    std::atomic<bool> has_status = false;
    absl::Notification ended;
    start(context.get(), [&](const grpc::Status& result) {
      status = result;
      Signal(has_status);
      ended.Notify();
    });
    Await(has_status, kStoreCallTimeout);
    context->TryCancel();
    ended.WaitForNotification();
    if (status.error_code() == grpc::StatusCode::CANCELLED)
      return absl::UnavailableError(address_ + " did not respond");
    const bool is_transport_error = status.error_code() == grpc::StatusCode::UNAVAILABLE;
    return {static_cast<absl::StatusCode>(status.error_code()),
            absl::StrCat(address_, ": ",
                         is_transport_error ? DescribeError(status) : status.error_message())};
  }

  std::unique_ptr<grpc::ClientContext> NewContext() const {
    auto context = std::make_unique<grpc::ClientContext>();
    if (!token_.empty()) context->AddMetadata(etcd::kTokenKey, token_);
    if (!cluster_uuid_.empty()) context->AddMetadata(etcd::kClusterKey, cluster_uuid_);
    return context;
  }

  // '0' follows '/' in ASCII.
  std::string range_end() const { return prefix_.substr(0, prefix_.size() - 1) + "0"; }

  void Signal(std::atomic<bool>& flag) {
    const absl::MutexLock lock(&mutex_);
    flag = true;
    flag_set_.Signal();
  }

  // Returns early if `flag` is signaled or the watcher is stopping.
  void Await(const std::atomic<bool>& flag, absl::Duration timeout) {
    const absl::MutexLock lock(&mutex_);
    flag_set_.Await(&mutex_, timeout, [&] { return flag || stopping_; });
  }

  const std::shared_ptr<const Control> store_;
  const std::string prefix_;
  Logger* const log_;
  const Callback on_result_;

  // Accessed only by the watcher's thread.
  BackendAccess access_;
  size_t node_index_ = 0;
  std::string address_;
  std::string cluster_uuid_;
  std::shared_ptr<grpc::Channel> channel_;
  std::string token_;
  std::set<std::string> invalid_keys_;

  absl::Mutex mutex_;
  SteadyCondVar flag_set_;
  std::atomic<bool> stopping_ = false;
  std::thread thread_{[this] { Run(); }};
};

}  // namespace

std::unique_ptr<RegistryWatcher> RegistryWatcher::Start(std::shared_ptr<const Control> store,
                                                        std::string prefix, Logger* log,
                                                        Callback on_result) {
  return std::make_unique<GrpcRegistryWatcher>(std::move(store), std::move(prefix), log,
                                               std::move(on_result));
}

}  // namespace synod::balancer
