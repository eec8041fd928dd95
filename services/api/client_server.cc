#include "services/api/client_server.h"

#include <algorithm>
#include <atomic>
#include <utility>

#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "common/etcd/methods.h"
#include "common/grpc/gateway/json_gateway.h"
#include "common/grpc/service.h"
#include "common/http/server/server.h"
#include "common/limits/resource_limits.h"
#include "common/thread/thread_worker.h"
#include "services/api/balancers/balancers_service.h"
#include "services/api/call/environment.h"
#include "services/api/call/sharded_calls.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/locks/lock_services.h"
#include "services/api/reflection_service.h"
#include "services/api/status/health_service.h"
#include "services/api/status/view_service.h"
#include "services/api/store/load_service.h"
#include "services/api/store/store_service.h"
#include "services/api/watch/watch_service.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/shard/placement.h"

namespace synod::api {
namespace {

// A request that exceeds the size limit by at most this many bytes fails with etcd's "request is
// too large" error. As in etcd, larger requests fail with RESOURCE_EXHAUSTED without being read.
constexpr size_t kGrpcOverheadBytes = 512 << 10;

// HTTP/2 flow-control windows. The server does not allocate memory for a whole window, because it
// buffers only partially received messages.
constexpr size_t kStreamWindowBytes = 1 << 20;
constexpr size_t kConnectionWindowBytes = 4 << 20;

// The connection limit grows with the memory of the process, as far as file descriptors allow.
constexpr size_t kMemoryBytesPerConnection = 64 << 10;

// Decoding a request may use up to kDecodingBytesPerTxnOp * --max-txn-ops bytes of memory.
// Including nested operations, a transaction may contain up to 64 * --max-txn-ops operations (see
// etcd_codec.cc). Decoding one operation takes up to 1 KiB.
constexpr size_t kDecodingBytesPerTxnOp = 64 << 10;

constexpr absl::Duration kHealthPollInterval = absl::Milliseconds(200);
constexpr absl::Duration kStallPollInterval = absl::Seconds(1);
constexpr absl::Duration kStartupPollInterval = absl::Milliseconds(20);

HttpServerOptions ToHttpServerOptions(const ClientServerOptions& options) {
  HttpServerOptions server;
  server.program = "synod-node";
  server.listen = options.listen;
  server.tls = options.tls;
  server.endpoints = options.http_endpoints;
  server.logger = options.logger;
  server.allowed_hosts = options.allowed_hosts;
  server.thread_name = "client-loop";
  server.threads = options.serving_threads;
  server.role = ListenerRole::kClients;
  server.max_connections =
      std::max<size_t>(server.max_connections,
                       ResourceLimits::ForProcess().memory_bytes / kMemoryBytesPerConnection);
  if (options.max_concurrent_streams != 0)
    server.max_streams_per_connection = options.max_concurrent_streams;
  server.exchange_memory_bytes = options.memory.Scale(server.exchange_memory_bytes);
  server.max_header_bytes = static_cast<size_t>(options.protocol.max_header_bytes);
  server.header_timeout = options.protocol.header_timeout;
  server.max_misuses_per_second = options.protocol.max_misuses_per_second;
  server.max_control_frames_per_second = options.protocol.max_control_frames_per_second;
  server.ping_interval = options.ping_interval;
  server.ping_timeout = options.ping_timeout;
  server.header_hints = &etcd::kHeaderHints;
  server.stream_buffer_bytes = kStreamWindowBytes;
  server.connection_buffer_bytes = kConnectionWindowBytes;
  return server;
}

// Wraps the handlers in `methods`, so that their calls update the observer's counters.
void CountCalls(CallObserver& observer, GrpcMethods& methods) {
  for (auto& [path, factory] : methods) {
    GrpcMethodStats* const stats = observer.StatsFor(etcd::FindMethod(path)->method);
    if (stats == nullptr) continue;
    factory = [stats, new_call = std::move(factory)](const GrpcCallArgs& args) {
      auto call = new_call(args);
      call->RecordStatsIn(stats);
      return call;
    };
  }
}

class LoopExecutor final : public group::CompletionExecutor {
 public:
  explicit LoopExecutor(EventLoop* loop) : loop_(*loop) {}

  void Post(std::vector<Completion> completions) override {
    loop_.Post([batch = std::make_shared<std::vector<Completion>>(std::move(completions))] {
      for (Completion& completion : *batch) completion();
    });
  }

 private:
  EventLoop& loop_;
};

// The client-facing services that run on one event loop.
class LoopService final : public HttpService {
 public:
  LoopService(EventLoop* loop, CallEnvironment& call_environment, const GrpcServerLimits* limits,
              JsonGateway* gateway, HealthService* health, ViewService* view, ShardedCalls* shards,
              StoreReads* store_reads, LoadService* load, WatchService* watch,
              UnfencedEtcdReports* etcd_reports)
      : read_gate_(call_environment.backend, loop,
                   call_environment.options.memory.Scale(ReadGate::kMaxChargedReads)),
        revocation_monitor_(call_environment.backend, loop,
                            call_environment.options.revoked_certificates.get()),
        executor_(loop),
        environment_{call_environment, *loop, executor_, read_gate_, revocation_monitor_, *shards},
        grpc_service_(&methods_, limits),
        gateway_(*gateway) {
    const CallRegistry calls{environment_, methods_};
    RegisterKvService(calls);
    RegisterLeaseService(calls);
    RegisterClusterService(calls);
    RegisterMaintenanceService(calls);
    RegisterAuthService(calls);
    RegisterLockServices(calls, watch);
    RegisterExtensionMethods(calls);
    RegisterStandbyService(calls, etcd_reports);
    RegisterBalancersService(calls);
    RegisterStoreService(calls, store_reads);
    load->Register(calls);
    shards->Register(calls);
    watch->Register(calls);
    view->Register(methods_);
    health->Register(methods_);
    RegisterReflectionService(methods_);
    if (CallObserver* observer = call_environment.options.observer) CountCalls(*observer, methods_);
  }

  std::unique_ptr<Exchange> Begin(const HeaderList& headers,
                                  ServerConnection* connection) override {
    if (!IsForThisCluster(headers)) return nullptr;
    const bool is_gateway_request =
        environment_.server.options.enable_gateway && etcd::IsGatewayPath(headers.Get(":path"));
    return is_gateway_request ? gateway_.Begin(headers, etcd::GrpcPathOf(headers.Get(":path")),
                                               connection, methods_)
                              : grpc_service_.Begin(headers, connection);
  }

 private:
  // Returns false if the request is addressed to a different cluster. This happens if this node has
  // taken over the address of another cluster's node and a balancer has not noticed yet.
  bool IsForThisCluster(const HeaderList& headers) {
    const absl::string_view expected_uuid = headers.Get(etcd::kClusterKey);
    if (expected_uuid.empty()) return true;
    if (cluster_uuid_.empty()) {
      cluster_uuid_ = environment_.server.backend->Status().cluster_uuid.ToString();
    }
    return expected_uuid == cluster_uuid_;
  }

  std::string cluster_uuid_;  // Empty until the node has learned the UUID.
  ReadGate read_gate_;
  RevocationMonitor revocation_monitor_;
  LoopExecutor executor_;
  const LoopEnvironment environment_;
  GrpcMethods methods_;
  GrpcService grpc_service_;
  JsonGateway& gateway_;
};

// Adapts the backend's clock to the Clock interface, for use by the HTTP server.
class NodeClock final : public Clock {
 public:
  explicit NodeClock(const cluster::Backend* backend) : backend_(backend) {}
  MonotonicTime Monotonic() const override { return backend_->Now(); }
  absl::Time Wall() const override { return absl::Now(); }

 private:
  const cluster::Backend* const backend_;
};

class GrpcClientServer final : public ClientServer {
 public:
  GrpcClientServer(ClientServerOptions options, cluster::Backend* backend,
                   ShardedCallsFactory new_sharded_calls)
      : environment_(std::move(options), backend),
        clock_(backend),
        health_service_({"etcdserverpb.KV", "etcdserverpb.Watch", "etcdserverpb.Lease",
                         "etcdserverpb.Cluster", "etcdserverpb.Maintenance", "etcdserverpb.Auth",
                         "v3lockpb.Lock", "v3electionpb.Election"}),
        view_service_(&environment_),
        watch_services_(&environment_),
        sharded_calls_(new_sharded_calls(&environment_)) {}

  ~GrpcClientServer() override {
    if (server_ != nullptr) Shutdown(absl::ZeroDuration());
  }

  absl::Status Start() {
    UpdateDivergence();
    ASSIGN_OR_RETURN(
        server_, HttpServer::Start(
                     ToHttpServerOptions(environment_.options), &clock_, [this](EventLoop* loop) {
                       return std::make_unique<LoopService>(
                           loop, environment_, &grpc_limits_, &gateway_, &health_service_,
                           &view_service_, sharded_calls_.get(), &store_reads_, &load_service_,
                           watch_services_.Assign(), &etcd_reports_);
                     }));
    environment_.backend->SetStatusChangeCallback([this] {
      has_status_changed_ = true;
      status_worker_.Wake();
    });
    status_worker_.Start([this] { return PublishStatus(); });
    stall_worker_.Start([this] { return DetectStall(); });
    return absl::OkStatus();
  }

  std::vector<uint16_t> ports() const override { return server_->ports(); }
  bool ready() const override { return environment_.startup_gate.is_open(); }

  void Shutdown(absl::Duration grace_period) override {
    environment_.stopping = true;
    health_service_.Shutdown();
    view_service_.Shutdown();
    watch_services_.Shutdown();
    server_->Drain(grace_period);
    environment_.backend->SetStatusChangeCallback(nullptr);
    status_worker_.Stop();
    stall_worker_.Stop();
  }

 private:
  // Passes the node's status to the health service, the watch threads and the WatchView streams.
  absl::Duration PublishStatus() {
    const cluster::NodeStatus status = environment_.backend->Status();
    const ClientServerOptions& server_options = environment_.options;
    const MonotonicTime now = environment_.backend->Now();
    if (status.leader) last_leader_seen_time_ = now;
    const bool is_responsive = status.quorum_contact_age <= server_options.quorum_contact_timeout &&
                               status.stall_duration <= server_options.stall_timeout &&
                               !status.drop_out_cause;
    if (environment_.HasClusterTime())
      environment_.startup_gate.Probe(*environment_.backend, server_options.request_timeout);
    const bool is_ready = ready();
    health_service_.SetServing(is_ready && is_responsive && !status.damage.is_draining &&
                               now - last_leader_seen_time_ <= server_options.leaderless_timeout);
    UpdateDivergence();
    // The watchers of a stopped shard or a diverged member get its error when they reconnect.
    const bool has_stopped = kv::HasStopped(environment_.backend->View()->shard_state());
    watch_services_.Poll(is_responsive && !has_stopped && !environment_.has_diverged &&
                         now - last_leader_seen_time_ <= server_options.quorum_contact_timeout);
    sharded_calls_->Poll();
    if (CallObserver* observer = server_options.observer) {
      observer->OnWatcherCount(watch_services_.watcher_count());
    }
    return std::min(is_ready ? kHealthPollInterval : kStartupPollInterval,
                    view_service_.Publish(/*send_to_all=*/has_status_changed_.exchange(false)));
  }

  void UpdateDivergence() {
    environment_.has_diverged =
        environment_.backend->View()->alarms().HasDiverged(environment_.self) ||
        environment_.options.is_named_by_leader();
  }

  // Has a worker of its own, because PublishStatus() reads the store and can block on a hung disk.
  absl::Duration DetectStall() {
    if (environment_.backend->Status().stall_duration > environment_.options.stall_timeout) {
      health_service_.SetServing(false);
      watch_services_.Poll(/*connected=*/false);
    }
    return kStallPollInterval;
  }

  GrpcServerLimits MakeGrpcLimits(MemoryBudget* responses) {
    return {.max_message_bytes = environment_.options.max_request_bytes + kGrpcOverheadBytes,
            .max_decoding_overhead =
                kDecodingBytesPerTxnOp * std::max<size_t>(environment_.options.max_txn_ops, 128),
            .request_budget = &environment_.request_budget,
            .response_budget = responses,
            .out_of_memory_error = ToStatus(group::Failure::kOverloaded),
            .shutdown_error = ToStatus(group::Failure::kStopped),
            .upload_throttle = &upload_throttle_,
            .max_compression_ratio =
                static_cast<size_t>(environment_.options.protocol.max_compression_ratio)};
  }

  CallEnvironment environment_;
  const NodeClock clock_;
  HealthService health_service_;
  ViewService view_service_;  // Streams this node's view of the cluster to balancers and tools.
  WatchServicePool watch_services_;
  const std::unique_ptr<ShardedCalls> sharded_calls_;
  StoreReads store_reads_{&environment_, StoreServiceReaders()};
  LoadService load_service_{&environment_};
  UnfencedEtcdReports etcd_reports_;
  UploadThrottle upload_throttle_{&environment_.request_budget,
                                  environment_.options.memory.requests(), kStreamWindowBytes};
  const GrpcServerLimits grpc_limits_ = MakeGrpcLimits(&environment_.response_budget);
  MemoryBudget json_response_budget_{environment_.options.memory.responses()};
  const GrpcServerLimits json_limits_ = MakeGrpcLimits(&json_response_budget_);
  JsonGateway gateway_{&json_limits_, environment_.options.allowed_origins};
  std::unique_ptr<HttpServer> server_;
  // Accessed only by `status_worker_`.
  MonotonicTime last_leader_seen_time_ = MonotonicTime::InfinitePast();
  std::atomic<bool> has_status_changed_{false};  // The members, leader or role may have changed.
  ThreadWorker status_worker_{"status"};
  ThreadWorker stall_worker_{"stall-detector"};
};

}  // namespace

absl::StatusOr<std::unique_ptr<ClientServer>> ClientServer::Start(
    ClientServerOptions options, cluster::Backend* backend, ShardedCallsFactory new_sharded_calls) {
  auto server = std::make_unique<GrpcClientServer>(std::move(options), backend, new_sharded_calls);
  RETURN_IF_ERROR(server->Start());
  return server;
}

}  // namespace synod::api
