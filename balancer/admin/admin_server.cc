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
#include "common/grpc/grpc_headers.h"
#include "synod/balancer/v1/admin.grpc.pb.h"

namespace synod::balancer {
namespace {

namespace proto = synod::balancer::v1;

// gRPC's synchronous API uses one thread per in-flight call.
constexpr int kMaxAdminThreads = 32;
constexpr int kMaxConcurrentCalls = 256;
constexpr int kMaxRequestBytes = 64 << 10;

AdminCaller CallerOf(const grpc::ServerContext& context) {
  const auto get = [&metadata = context.client_metadata()](const char* key) {
    const auto found = metadata.find(key);
    return found == metadata.end() ? ""
                                   : PercentDecode({found->second.data(), found->second.size()});
  };
  return {"grpc", get(kCallerAddressKey), get(kCallerCertificateKey)};
}

// Implements the Admin service. It uses gRPC's synchronous API because admin calls are rare, and
// some of them block until the control loop has applied a change.
class AdminService final : public proto::Admin::Service {
 public:
  AdminService(const AdminActions& actions, PoolSources pools)
      : actions_(actions), pools_(std::move(pools)) {}

  grpc::Status GetState(grpc::ServerContext*, const proto::GetStateRequest* request,
                        proto::State* state) override {
    if (request->pool().empty()) return RespondWithState(pools_(), state);
    const absl::StatusOr<StateSource> pool = FindPoolOrRoot(pools_(), request->pool());
    if (!pool.ok()) return RespondWithState(pool.status(), state);
    return RespondWithState(std::vector{*pool}, state);
  }

  grpc::Status SetPolicy(grpc::ServerContext* context, const proto::SetPolicyRequest* request,
                         proto::State* state) override {
    return RespondWithState(
        actions_.SetPolicy(CallerOf(*context), request->pool(), request->policy()), state);
  }

  grpc::Status SetWeights(grpc::ServerContext* context, const proto::SetWeightsRequest* request,
                          proto::State* state) override {
    return RespondWithState(
        actions_.SetWeights(CallerOf(*context), request->pool(),
                            {request->weights().begin(), request->weights().end()}),
        state);
  }

  grpc::Status Drain(grpc::ServerContext* context, const proto::DrainRequest* request,
                     proto::State* state) override {
    return RespondWithState(
        actions_.SetDrained(CallerOf(*context), request->pool(), request->backend(), true), state);
  }

  grpc::Status Undrain(grpc::ServerContext* context, const proto::DrainRequest* request,
                       proto::State* state) override {
    return RespondWithState(
        actions_.SetDrained(CallerOf(*context), request->pool(), request->backend(), false), state);
  }

  grpc::Status AdoptCluster(grpc::ServerContext* context, const proto::AdoptClusterRequest* request,
                            proto::State* state) override {
    return RespondWithState(
        actions_.AdoptCluster(CallerOf(*context), request->pool(), request->cluster_uuid()), state);
  }

 private:
  grpc::Status RespondWithState(const AdminActions::Result& pools, proto::State* state) {
    if (const absl::Status& status = pools.status(); !status.ok()) {
      // Abseil and gRPC status codes have the same numeric values.
      return {static_cast<grpc::StatusCode>(status.code()), std::string(status.message())};
    }
    for (const StateSource& pool : *pools)
      FillState(pool, &pool == &pools->front() ? state : state->add_other_pools());
    return grpc::Status::OK;
  }

  const AdminActions actions_;
  const PoolSources pools_;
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
  admin->service_ = std::make_unique<AdminService>(deps.actions, deps.pools);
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
