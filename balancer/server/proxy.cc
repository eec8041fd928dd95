#include "balancer/server/proxy.h"

#include <utility>

#include "absl/hash/hash.h"
#include "absl/memory/memory.h"
#include "absl/synchronization/blocking_counter.h"
#include "absl/time/time.h"
#include "balancer/server/dispatcher.h"
#include "common/base/random.h"
#include "common/etcd/metadata.h"
#include "common/grpc/gateway/json_gateway.h"
#include "common/limits/request_size.h"

namespace synod::balancer {
namespace {

constexpr int kResolverThreads = 16;  // A few lookups that hang must not block the others.

HttpServerOptions ServerOptions(const ProxyOptions& options) {
  HttpServerOptions server;
  server.thread_name = options.role == ListenerRole::kClients ? "proxy-loop" : "admin-loop";
  server.program = "synod-balancer";
  for (const std::string& address : {options.listen, options.service_listen}) {
    if (!address.empty())
      server.listen.push_back(options.tls == nullptr ? address : "https://" + address);
  }
  server.proxy_protocol_senders = options.proxy_protocol_senders;
  server.tls = options.tls;
  server.endpoints = options.endpoints;
  server.logger = options.log;
  server.allowed_hosts = options.allowed_hosts;
  server.share_port = options.share_port;
  server.role = options.role;
  server.threads = options.threads;
  server.max_connections = options.max_client_connections;
  server.max_streams_per_connection = options.max_streams_per_client_connection;
  server.max_header_bytes = options.max_header_bytes;
  server.header_hints = &etcd::kHeaderHints;
  server.exchange_memory_bytes = options.buffer_memory_bytes;
  server.stream_buffer_bytes = kInitialWindowBytes;
  server.connection_buffer_bytes = WindowBudget::ClientConnectionWindow(options);
  server.early_release_bytes = SIZE_MAX;  // A stalled upload must not block the other streams.
  server.max_misuses_per_second = options.max_resets_per_second;
  server.max_control_frames_per_second = options.max_control_frames_per_second;
  server.ping_interval = options.client_ping_interval;
  server.max_connection_age = options.max_connection_age;
  server.header_timeout = options.header_timeout;
  return server;
}

}  // namespace

Proxy::Proxy(ProxyOptions options)
    : options_(std::move(options)),
      retry_memory_(options_.retry_memory_bytes),
      cluster_observations_(std::make_unique<ClusterObservations>()),
      // Each group of connections has at most one pending lookup.
      resolver_("resolver", options_.role == ListenerRole::kClients ? kResolverThreads : 1,
                /*max_tasks=*/SIZE_MAX) {}

Proxy::~Proxy() {
  if (server_ != nullptr) Drain();  // server_ is null if Start() failed.
}

absl::StatusOr<std::unique_ptr<Proxy>> Proxy::Start(ProxyOptions options, const Routing& routing,
                                                    const Clock* clock) {
  auto proxy = absl::WrapUnique(new Proxy(std::move(options)));
  const PoolStatsMap stats = proxy->UpdatePoolStats(routing);
  if (stats.contains(kEtcdPool)) {
    proxy->json_limits_ = std::make_unique<GrpcServerLimits>(
        GrpcServerLimits{.max_message_bytes = kRequestBytesLimit,
                         .request_budget = &proxy->json_memory_,
                         .response_budget = &proxy->json_memory_});
    proxy->gateway_ = std::make_unique<JsonGateway>(proxy->json_limits_.get());
  }
  Random seed_generator(static_cast<uint64_t>(absl::ToUnixNanos(clock->Wall())) ^
                        absl::HashOf(proxy->options_.balancer_id));
  auto server = HttpServer::Start(ServerOptions(proxy->options_), clock, [&](EventLoop* loop) {
    const Dispatcher::Shared shared{{proxy->options_, proxy->resolver_, proxy->retry_memory_},
                                    *proxy->cluster_observations_,
                                    *clock,
                                    proxy->gateway_.get()};
    auto dispatcher = std::make_unique<Dispatcher>(loop, shared, seed_generator.Next());
    dispatcher->SetRouting(routing, stats);
    proxy->dispatchers_.push_back(dispatcher.get());
    return dispatcher;
  });
  if (!server.ok()) return server.status();
  proxy->server_ = *std::move(server);
  return proxy;
}

PoolStatsMap Proxy::UpdatePoolStats(const Routing& routing) {
  const absl::MutexLock lock(&mutex_);
  PoolStatsMap previous = std::exchange(pool_stats_, {});
  for (const Routing::Pool& pool : routing.pools) {
    const std::shared_ptr<PoolStats>& stats = previous[pool.view->pool];
    pool_stats_[pool.view->pool] = stats != nullptr ? stats : std::make_shared<PoolStats>();
  }
  return pool_stats_;
}

void Proxy::SetRouting(const Routing& routing) {
  const PoolStatsMap stats = UpdatePoolStats(routing);
  for (Dispatcher* dispatcher : dispatchers_)
    dispatcher->worker().loop.Post([=] { dispatcher->SetRouting(routing, stats); });
}

void Proxy::SetView(std::shared_ptr<const View> view) {
  for (Dispatcher* dispatcher : dispatchers_) {
    ProxyWorker* const worker = &dispatcher->worker();
    worker->loop.Post([worker, view] {
      PoolContext* const pool = worker->FindPool(view->pool);
      if (pool == nullptr) return;
      pool->SetView(*view, pool->connections.tls());
      pool->ReviewCallsIfDue();
    });
  }
}

void Proxy::AwaitWorkers() const {
  const absl::MutexLock lock(&drain_mutex_);
  if (is_drained_) return;
  absl::BlockingCounter remaining(static_cast<int>(dispatchers_.size()));
  for (Dispatcher* dispatcher : dispatchers_)
    dispatcher->worker().loop.Post([&remaining] { remaining.DecrementCount(); });
  remaining.Wait();
}

void Proxy::Drain() {
  {
    const absl::MutexLock lock(&drain_mutex_);
    is_drained_ = true;
  }
  server_->Drain(options_.drain_timeout);
}

bool Proxy::HasSwitchedFromEtcd() const {
  return cluster_observations_->switch_evidence.outlook().has_switched;
}

ProxyCounters Proxy::counters(const std::string& pool) const {
  ProxyCounters sum{.connections = server_->counters()};
  const absl::MutexLock lock(&mutex_);
  // The pool of a shard is named ROOT/SHARD, and shares the statistics of its root.
  const auto stats = pool_stats_.find(pool.substr(0, pool.find('/')));
  if (stats != pool_stats_.end()) {
    sum.unrouted_calls = stats->second->UnroutedCalls(pool)->Sum();
    sum.generic_paths = stats->second->generic_methods.paths();
  }
  if (stats != pool_stats_.end() && stats->first == kDefaultPool) {
    const SwitchOutlook outlook = cluster_observations_->switch_evidence.outlook();
    sum.etcd_conflict = outlook.conflict;
    sum.standby_lag = outlook.lag;
  }
  if (options_.log != nullptr) sum.limits = options_.log->limit_counts();
  if (options_.access_log) sum.access_log_dropped_total = options_.access_log->dropped_total();
  for (Dispatcher* dispatcher : dispatchers_) {
    const ProxyWorker* const worker = &dispatcher->worker();
    sum.calls.open += worker->counters.open;
    sum.calls.total += worker->counters.total;
    sum.calls.rejections_total += worker->counters.rejections_total;
    sum.calls.replays_total += worker->counters.replays_total;
    sum.calls.retries_total += worker->counters.retries_total;
    sum.calls.preemptions_total += worker->counters.preemptions_total;
    sum.calls.redirects_total += worker->counters.redirects_total;
    sum.calls.moves_total += worker->counters.moves_total;
    sum.calls.unprotected_writes_total += worker->counters.unprotected_writes_total;
  }
  return sum;
}

}  // namespace synod::balancer
