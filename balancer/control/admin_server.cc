#include "balancer/control/admin_server.h"

#include <grpcpp/ext/channelz_service_plugin.h>
#include <grpcpp/ext/proto_server_reflection_plugin.h>
#include <grpcpp/health_check_service_interface.h>
#include <grpcpp/server_builder.h>

#include <chrono>
#include <string>
#include <utility>

#include "absl/memory/memory.h"
#include "balancer/control/state.h"
#include "common/grpc/listen.h"
#include "synod/balancer/v1/admin.grpc.pb.h"

namespace synod::balancer {
namespace {

namespace proto = synod::balancer::v1;

// The synchronous API: rare calls, some of which wait for the control loop.
class AdminService final : public proto::Admin::Service {
 public:
  AdminService(Control* control, Log* log, const Clock* clock)
      : control_(control), log_(log), clock_(clock) {}

  grpc::Status GetState(grpc::ServerContext*, const proto::GetStateRequest*,
                        proto::State* state) override {
    return Answer(absl::OkStatus(), state);
  }

  grpc::Status SetPolicy(grpc::ServerContext*, const proto::SetPolicyRequest* request,
                         proto::State* state) override {
    log_->Info("admin: set policy").With("policy", request->policy());
    return Answer(control_->SetPolicy(request->policy()), state);
  }

  grpc::Status SetWeights(grpc::ServerContext*, const proto::SetWeightsRequest* request,
                          proto::State* state) override {
    log_->Info("admin: set weights").With("count", request->weights_size());
    return Answer(control_->SetWeights({request->weights().begin(), request->weights().end()}),
                  state);
  }

  grpc::Status Drain(grpc::ServerContext*, const proto::DrainRequest* request,
                     proto::State* state) override {
    log_->Info("admin: drain").With("backend", request->backend());
    return Answer(control_->SetDrained(request->backend(), true), state);
  }

  grpc::Status Undrain(grpc::ServerContext*, const proto::DrainRequest* request,
                       proto::State* state) override {
    log_->Info("admin: undrain").With("backend", request->backend());
    return Answer(control_->SetDrained(request->backend(), false), state);
  }

 private:
  grpc::Status Answer(const absl::Status& status, proto::State* state) {
    if (!status.ok()) {
      // The codes have the same numbers by definition.
      return {static_cast<grpc::StatusCode>(status.code()), std::string(status.message())};
    }
    FillState(*control_->view(), clock_->Monotonic(), state);
    return grpc::Status::OK;
  }

  Control* const control_;
  Log* const log_;
  const Clock* const clock_;
};

}  // namespace

absl::StatusOr<std::unique_ptr<AdminServer>> AdminServer::Start(
    const HostPort& listen, std::shared_ptr<grpc::ServerCredentials> credentials, Control* control,
    Log* log, const Clock* clock) {
  grpc::EnableDefaultHealthCheckService(true);
  grpc::reflection::InitProtoReflectionServerBuilderPlugin();
  grpc::channelz::experimental::InitChannelzService();
  auto admin = absl::WrapUnique(new AdminServer());
  admin->service_ = std::make_unique<AdminService>(control, log, clock);
  admin->credentials_ = credentials;
  grpc::ServerBuilder builder;
  builder.RegisterService(admin->service_.get());
  auto listening = Listen(builder, {listen.ToString()}, std::move(credentials));
  if (!listening.ok()) return listening.status();
  admin->server_ = std::move(listening->server);
  admin->port_ = listening->ports.front();
  return admin;
}

AdminServer::~AdminServer() {
  if (server_ != nullptr) server_->Shutdown(std::chrono::system_clock::now());
}

void AdminServer::SetServing(bool serving) {
  server_->GetHealthCheckService()->SetServingStatus(serving);
}

}  // namespace synod::balancer
