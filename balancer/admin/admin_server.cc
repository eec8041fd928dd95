#include "balancer/admin/admin_server.h"

#include <grpcpp/ext/channelz_service_plugin.h>
#include <grpcpp/ext/proto_server_reflection_plugin.h>
#include <grpcpp/health_check_service_interface.h>
#include <grpcpp/resource_quota.h>
#include <grpcpp/server_builder.h>
#include <grpcpp/server_posix.h>
#include <sys/socket.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <string>
#include <utility>

#include "absl/memory/memory.h"
#include "common/base/escaping.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"
#include "synod/balancer/v1/admin.grpc.pb.h"

namespace synod::balancer {
namespace {

namespace proto = synod::balancer::v1;

// gRPC's synchronous API uses one thread per in-flight call.
constexpr int kMaxAdminThreads = 32;
constexpr int kMaxConcurrentCalls = 256;
constexpr int kMaxRequestBytes = 2 << 20;  // Leaves room for a clear error about large routes.

AdminCaller CallerOf(const grpc::ServerContext& context) {
  const auto get = [&metadata = context.client_metadata()](const char* key) {
    const auto found = metadata.find(key);
    return found == metadata.end() ? ""
                                   : PercentDecode({found->second.data(), found->second.size()});
  };
  return {"grpc",
          get(kCallerAddressKey),
          get(kCallerCertificateKey),
          get(etcd::kOperatorUserKey),
          get(etcd::kOperatorPasswordKey),
          get(etcd::kTokenKey)};
}

// Implements the Admin service. It uses gRPC's synchronous API because admin calls are rare, and
// some of them block until the control loop has applied a change.
class AdminService final : public proto::Admin::Service {
 public:
  explicit AdminService(const AdminServer::Deps& deps)
      : actions_(deps.actions), pools_(deps.pools), routing_(deps.routing) {}

  grpc::Status GetState(grpc::ServerContext*, const proto::GetStateRequest* request,
                        proto::State* state) override {
    if (request->pool().empty()) return Respond(AdminActions::Outcome{pools_()}, state);
    const absl::StatusOr<StateSource> pool = FindPoolOrRoot(pools_(), request->pool());
    return pool.ok() ? Respond(AdminActions::Outcome{{*pool}}, state) : ToGrpc(pool.status());
  }

  grpc::Status SetPolicy(grpc::ServerContext* context, const proto::SetPolicyRequest* request,
                         proto::State* response) override {
    return Respond(actions_.SetPolicy(CallerOf(*context), *request), response);
  }

  grpc::Status SetWeights(grpc::ServerContext* context, const proto::SetWeightsRequest* request,
                          proto::State* response) override {
    return Respond(actions_.SetWeights(CallerOf(*context), *request), response);
  }

  grpc::Status Drain(grpc::ServerContext* context, const proto::DrainRequest* request,
                     proto::State* response) override {
    return Respond(actions_.Drain(CallerOf(*context), *request), response);
  }

  grpc::Status Undrain(grpc::ServerContext* context, const proto::DrainRequest* request,
                       proto::State* response) override {
    return Respond(actions_.Undrain(CallerOf(*context), *request), response);
  }

  grpc::Status GetDrain(grpc::ServerContext* context, const proto::DrainRequest* request,
                        proto::BalancerList* response) override {
    return Respond(actions_.GetDrain(CallerOf(*context), *request), response);
  }

  grpc::Status Reset(grpc::ServerContext* context, const proto::ResetRequest* request,
                     proto::State* response) override {
    return Respond(actions_.Reset(CallerOf(*context), *request), response);
  }

  grpc::Status ForgetBalancer(grpc::ServerContext* context,
                              const proto::ForgetBalancerRequest* request,
                              proto::State* response) override {
    return Respond(actions_.ForgetBalancer(CallerOf(*context), *request), response);
  }

  grpc::Status GetRoutes(grpc::ServerContext* context, const proto::GetRoutesRequest* request,
                         proto::StoredRoutes* response) override {
    return Respond(actions_.GetRoutes(CallerOf(*context), *request), response);
  }

  grpc::Status ApplyRoutes(grpc::ServerContext* context, const proto::ApplyRoutesRequest* request,
                           proto::State* response) override {
    return Respond(actions_.ApplyRoutes(CallerOf(*context), *request), response);
  }

  grpc::Status ExplainCall(grpc::ServerContext* context, const proto::ExplainCallRequest* request,
                           proto::CallExplanation* response) override {
    return Respond(actions_.ExplainCall(CallerOf(*context), *request, routing_()), response);
  }

  grpc::Status AdoptCluster(grpc::ServerContext* context, const proto::AdoptClusterRequest* request,
                            proto::State* response) override {
    return Respond(actions_.AdoptCluster(CallerOf(*context), *request), response);
  }

  grpc::Status ListBalancers(grpc::ServerContext* context, const proto::ListBalancersRequest*,
                             proto::BalancerList* response) override {
    *response = actions_.ListBalancers(CallerOf(*context));
    return grpc::Status::OK;
  }

 private:
  // Abseil and gRPC status codes have the same numeric values.
  static grpc::Status ToGrpc(const absl::Status& status) {
    return {static_cast<grpc::StatusCode>(status.code()), std::string(status.message())};
  }

  template <class Response>
  static grpc::Status Respond(const absl::StatusOr<Response>& result, Response* response) {
    if (result.ok()) *response = *result;
    return ToGrpc(result.status());
  }

  static grpc::Status Respond(const AdminActions::Result& result, proto::State* state) {
    if (!result.ok()) return ToGrpc(result.status());
    for (const StateSource& pool : result->pools)
      FillState(pool, &pool == &result->pools.front() ? state : state->add_other_pools());
    if (result->balancers.ByteSizeLong() > 0) *state->mutable_balancers() = result->balancers;
    return grpc::Status::OK;
  }

  const AdminActions actions_;
  const PoolSources pools_;
  const std::function<ExplainedRouting()> routing_;
};

// Creates a socket pair, passes one end to `server` and returns the other end.
absl::StatusOr<int> ConnectViaSocketPair(grpc::Server* server) {
  int fds[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds) != 0) {
    return absl::UnavailableError(std::strerror(errno));
  }
  grpc::AddInsecureChannelFromFd(server, fds[1]);
  return fds[0];
}

// Admin connections pass through a proxy whose only backend is the admin service. Returns the
// routing view for that proxy. The backend's address is a placeholder and is never dialed.
std::shared_ptr<const View> MakeAdminServiceView() {
  auto view = std::make_shared<View>();
  view->generic = true;  // The backend is a plain gRPC server, not a Synod node.
  view->policy = "round_robin";
  Backend& backend = view->backends.emplace_back();
  backend.name = "admin service";
  backend.address = "0.0.0.0:0";
  backend.state = BackendState::kReady;
  backend.stats = std::make_shared<BackendStats>();
  return view;
}

}  // namespace

absl::StatusOr<std::unique_ptr<AdminServer>> AdminServer::Start(const Listener& listener,
                                                                const Deps& deps) {
  grpc::EnableDefaultHealthCheckService(true);
  grpc::reflection::InitProtoReflectionServerBuilderPlugin();
  grpc::channelz::experimental::InitChannelzService();
  auto admin = absl::WrapUnique(new AdminServer());
  admin->service_ = std::make_unique<AdminService>(deps);
  grpc::ServerBuilder builder;
  builder.RegisterService(admin->service_.get());
  builder.SetResourceQuota(grpc::ResourceQuota().SetMaxThreads(kMaxAdminThreads));
  builder.SetMaxReceiveMessageSize(kMaxRequestBytes);
  builder.AddChannelArgument(GRPC_ARG_MAX_CONCURRENT_STREAMS, kMaxConcurrentCalls);
  admin->server_ = builder.BuildAndStart();
  if (admin->server_ == nullptr)
    return absl::InternalError("failed to start the gRPC admin service");
  ProxyOptions options;
  options.listen = listener.address.ToString();
  options.tls = listener.tls;
  options.share_port = listener.share_port;
  options.log = deps.log;
  options.identify_callers = true;
  options.role = ListenerRole::kControl;
  options.connect = [server = admin->server_.get()](const SocketAddress&) {
    return ConnectViaSocketPair(server);
  };
  options.max_connections_per_backend = 1;
  options.drain_timeout = absl::ZeroDuration();
  ASSIGN_OR_RETURN(admin->proxy_, Proxy::Start(std::move(options),
                                               Routing::To({MakeAdminServiceView()}), deps.clock));
  return admin;
}

AdminServer::~AdminServer() {
  proxy_.reset();
  if (server_ != nullptr) server_->Shutdown(std::chrono::system_clock::now());
}

void AdminServer::SetServing(bool serving) {
  server_->GetHealthCheckService()->SetServingStatus(serving);
}

}  // namespace synod::balancer
