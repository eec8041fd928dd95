#include "balancer/proxy/worker.h"

#include <algorithm>
#include <utility>

#include "absl/algorithm/container.h"
#include "absl/strings/match.h"
#include "balancer/cluster/streams/resumable_stream.h"
#include "balancer/policies/split.h"
#include "balancer/proxy/backend_call.h"
#include "balancer/cluster/cluster_call.h"
#include "balancer/cluster/switch/switch_stage.h"
#include "balancer/cluster/held_relay.h"
#include "balancer/proxy/plain_relay.h"
#include "balancer/server/local_calls.h"
#include "balancer/proxy/hedged_relay.h"
#include "balancer/cluster/resumed_relay.h"
#include "balancer/cluster/switch/switch_tracker.h"
#include "balancer/cluster/multiplexed_relay.h"
#include "common/etcd/methods.h"
#include "common/grpc/gateway/json_gateway.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kSweepInterval = absl::Milliseconds(250);
constexpr size_t kMaxLocalRequestBytes = 16 << 10;
constexpr absl::Duration kBackendRestartTime = absl::Seconds(5);

// Every proxied call holds a shared_ptr to the view, a snapshot of the backends and routing
// settings (view/view.h). Each worker gets its own copy of the view, so that workers do not contend
// on the reference count.
std::shared_ptr<const View> CopyViewForWorker(const View& view) {
  return std::make_shared<View>(view);
}

bool HasNewlyReadyBackend(const View& before, const View& after) {
  return absl::c_any_of(after.backends, [&before](const Backend& backend) {
    return backend.state == BackendState::kReady && !IsReady(before, backend.address);
  });
}

// Finds no rule if the response must describe several pools.
RouteMatch MatchCall(const RouteTable& routes, absl::string_view path, const HeaderList& headers,
                     const etcd::MethodInfo* method, bool is_grpc) {
  // A call to the JSON gateway takes the route of its gRPC method.
  RouteMatch match = routes.Find(method != nullptr ? method->path : path, headers);
  if (match.rule != nullptr && match.rule->is_catch_all && is_grpc && routes.pools().size() > 1 &&
      SpansPools(method))
    return {};
  return match;
}

// Returns true if the call is a stream that must be able to continue on another node, either after
// a failure or because its keys have moved to another shard or away from etcd.
bool NeedsResumption(const Call::Args& args, bool passes_through) {
  if (!args.is_grpc || !ResumableStream::Supports(args.method->method)) return false;
  const bool follows_keys = args.method->method != etcd::Method::kLeaseKeepAlive;
  return passes_through || args.pool.hides_failures() ||
         (follows_keys && args.pool.shard_map() != nullptr);
}

std::unique_ptr<Exchange> MakeClusterCall(const Call::Args& args, bool passes_through) {
  if (args.method == nullptr) return std::make_unique<UnknownClusterCall>(args);
  if (!NeedsResumption(args, passes_through)) return std::make_unique<ForwardedCall>(args);
  if (args.method->method == etcd::Method::kWatch) return std::make_unique<WatchCall>(args);
  return std::make_unique<ResumableCall>(args);
}

// etcd's gateway needs HTTP/1.1, and only a gRPC stream can move to Synod, so the balancer converts
// the JSON itself.
std::unique_ptr<Exchange> MakeJsonCallToEtcd(JsonGateway& gateway, const HeaderList& headers,
                                             Call::Args args) {
  args.is_grpc = true;
  const auto make_call = [args](HeaderList& request, HttpSession* session) mutable {
    request.RemoveIf([](absl::string_view name) {
      return name == "content-length" || name == "grpc-accept-encoding";
    });
    request.SetOrAdd("content-type", "application/grpc");
    request.SetOrAdd("te", "trailers");
    request.SetOrAdd(kGatewayHeader, "*/*");
    args.session = session;
    return InnerCall{.exchange = MakeClusterCall(args, /*passes_through=*/true),
                     .is_write = args.method->kind == etcd::MethodKind::kWrite};
  };
  return gateway.Begin(headers, args.method->path, args.client, make_call);
}

std::unique_ptr<Exchange> MakeGenericCall(const Call::Args& args, const RouteRule& rule) {
  if (args.is_grpc && rule.repeat) return std::make_unique<RepeatableCall>(args, *rule.repeat);
  return std::make_unique<GenericCall>(args);
}

}  // namespace

std::shared_ptr<CompletedCalls> PoolStats::UnroutedCalls(const std::string& pool) {
  const absl::MutexLock lock(&mutex_);
  std::erase_if(unrouted_calls_, [](const auto& entry) { return entry.second.expired(); });
  std::shared_ptr<CompletedCalls> calls = unrouted_calls_[pool].lock();
  if (calls == nullptr) unrouted_calls_[pool] = calls = std::make_shared<CompletedCalls>();
  return calls;
}

PoolContext::PoolContext(ProxyWorker* owner, const View& initial_view,
                         std::shared_ptr<PoolStats> pool_stats)
    : CallContext(CopyViewForWorker(initial_view), owner->random.Next(),
                  owner->options.retry_budget, &owner->counters),
      worker(*owner),
      stats(std::move(pool_stats)),
      unrouted_calls(stats->UnroutedCalls(initial_view.pool)),
      hedging_budget(owner->options.retry_budget),
      connections(&owner->connection_resources) {
  connections.SetView(*view);
}

void PoolContext::SetView(const View& new_view, const BackendTls& tls) {
  const std::shared_ptr<const View> previous = std::exchange(view, CopyViewForWorker(new_view));
  router.SetView(view);
  if (previous->ReadyVoterCount() > 0) last_ready_time = worker.loop.now();
  SetShardViews(tls, /*is_new_map=*/view->shard_map != previous->shard_map);
  if (view->cluster_uuid != previous->cluster_uuid) sessions.CancelUnawaitedRequests();
  connections.SetTls(tls);
  connections.SetView(*view);
  const bool should_rebalance = hides_failures() && HasNewlyReadyBackend(*previous, *view);
  for (BackendCall* call : backend_calls) {
    call->OnViewChanged();
    if (should_rebalance)
      call->ScheduleRebalance(previous,
                              worker.options.rebalance_period * worker.random.NextDouble());
  }
}

// Closing a connection restarts its calls, so `shards` must be complete before any view is set.
void PoolContext::SetShardViews(const BackendTls& tls, bool is_new_map) {
  auto removed = std::exchange(shards, {});
  for (const std::shared_ptr<const View>& shard : view->shards) {
    const auto found = removed.find(shard->shard);
    if (found != removed.end() && found->second->view->cluster_uuid == shard->cluster_uuid) {
      shards.insert(removed.extract(found));
      continue;
    }
    PoolContext& pool =
        *shard_pools.emplace_back(std::make_unique<PoolContext>(&worker, *shard, stats));
    pool.root = this;
    pool.connections.SetTls(tls);
    shards[shard->shard] = &pool;
  }
  for (const std::shared_ptr<const View>& shard : view->shards) {
    PoolContext& pool = *FindShard(shard->shard);
    if (is_new_map || pool.view->version != shard->version || pool.connections.tls() != tls)
      pool.SetView(*shard, tls);
  }
  for (const auto& [name, pool] : removed) {
    View empty;
    empty.pool = pool->view->pool;
    empty.policy = pool->view->policy;
    empty.shard = name;
    static_cast<PoolContext*>(pool)->SetView(empty, tls);
  }
}

void PoolContext::Sweep() {
  for (BackendCall* call : backend_calls) call->CheckStall();
  connections.FreeRetired();
  std::erase_if(shard_pools, [this](const std::unique_ptr<PoolContext>& pool) {
    if (FindShard(pool->view->shard) != pool.get()) return pool->SweepRemoved();
    pool->Sweep();
    return false;
  });
}

bool PoolContext::SweepRemoved() {
  sessions.CancelUnawaitedRequests();
  for (BackendCall* call : backend_calls) {
    if (view->generic) call->retry_state().StopWaiting();
  }
  if (backend_calls.empty()) connections.RetireAll();
  connections.FreeRetired();
  bool is_unused = client_call_count == 0 && backend_calls.empty() && connections.empty();
  for (const auto& pool : shard_pools) is_unused &= pool->SweepRemoved();
  return is_unused;
}

bool PoolContext::hides_failures() const {
  return worker.options.max_wait > absl::ZeroDuration() && !view->cluster_uuid.empty();
}

// A call does not say whether its client uses wait-for-ready. By default, calls therefore outlast a
// restart or a DNS lookup, and fail at once during a longer outage.
absl::Duration PoolContext::MaxBackendWait(const RouteRule& rule) const {
  if (rule.wait_for_ready.has_value())
    return *rule.wait_for_ready ? absl::InfiniteDuration() : absl::ZeroDuration();
  const absl::Duration limit = std::min(worker.options.max_wait, kBackendRestartTime);
  const bool is_ready = router.readiness() != Router::Readiness::kNone;
  return is_ready ? limit : last_ready_time + limit - worker.loop.now();
}

ProxyWorker::ProxyWorker(EventLoop* event_loop, const Shared& shared, uint64_t seed)
    : options(shared.options),
      retry_memory(shared.retry_memory),
      loop(*event_loop),
      random(seed),
      windows(options),
      connection_resources(event_loop, &shared.resolver, options),
      clock_(shared.clock),
      gateway_(shared.gateway),
      local_call_limits_{.max_message_bytes = kMaxLocalRequestBytes,
                         .request_budget = &retry_memory,
                         .response_budget = &retry_memory} {
  Sweep();
}

ProxyWorker::~ProxyWorker() = default;

void ProxyWorker::SetRouting(const Routing& routing, const PoolStatsMap& stats) {
  routes_ = std::make_shared<RouteTable>(routing.routes);
  auto previous = std::exchange(pools_, {});
  for (const auto& [view, tls] : routing.pools) {
    std::unique_ptr<PoolContext>& pool = pools_[view->pool] = std::move(previous[view->pool]);
    if (pool == nullptr) pool = std::make_unique<PoolContext>(this, *view, stats.at(view->pool));
    pool->SetView(*view, tls);
  }
  for (auto& [name, pool] : previous) {
    if (pool != nullptr) removed_pools_.push_back(std::move(pool));
  }
  has_cluster_pool_ =
      std::ranges::any_of(pools_, [](const auto& pool) { return !pool.second->view->generic; });
  // A reload removes neither of these pools.
  if (PoolContext* const etcd = FindPool(kEtcdPool); etcd != nullptr && switch_tracker_ == nullptr)
    switch_tracker_ = std::make_unique<SwitchTracker>(FindPool(kDefaultPool), etcd, &clock_);
}

bool ProxyWorker::PassesThrough(const PoolContext& pool, const etcd::MethodInfo& method,
                                const HeaderList& headers) const {
  return switch_tracker_ != nullptr && !switch_tracker_->has_switched() &&
         &pool == &switch_tracker_->synod() && PassesThroughToEtcd(method, headers);
}

PoolContext* ProxyWorker::FindPool(const std::string& name) const {
  const auto found = pools_.find(name);
  return found == pools_.end() ? nullptr : found->second.get();
}

void ProxyWorker::Sweep() {
  loop.AddTimer(kSweepInterval, [this] { Sweep(); });
  for (const auto& [name, pool] : pools_) pool->Sweep();
  std::erase_if(removed_pools_, [](const auto& pool) { return pool->SweepRemoved(); });
}

void ProxyWorker::OnConnection(ServerConnection* client) {
  client->service_state = std::make_shared<ClientState>(client, options, client_counter_);
  windows.Widen(ClientState::Of(*client));
}

PoolContext& ProxyWorker::ChoosePool(const RouteRule& rule, const HeaderList& headers) {
  const auto router_of = [this](const std::string& pool) -> const Router& {
    return FindPool(pool)->router;
  };
  return *FindPool(ChooseTarget(rule, headers, router_of, random).pool);
}

bool ProxyWorker::MayGoToGenericPool(absl::string_view path, const RouteRule& rule) const {
  // Clients of the JSON gateway send "//v3/kv/range" if their endpoint ends with a slash.
  while (absl::StartsWith(path, "//")) path.remove_prefix(1);
  const auto has_prefix = [path](absl::string_view prefix) {
    return absl::StartsWith(path, prefix);
  };
  if (has_prefix("/synod.balancer.") || has_prefix("/synod.paxos."))
    return options.role == ListenerRole::kControl;
  // Calls to the services of a cluster carry its tokens and passwords. If the routes to the cluster
  // omit a service, the catch-all route must not hand these credentials to another pool.
  return !rule.is_catch_all || !HasClusterPool() || !IsClusterApiPath(path);
}

std::unique_ptr<Exchange> ProxyWorker::Begin(const HeaderList& headers, ServerConnection* client) {
  if (options.intercept) {
    if (std::unique_ptr<Exchange> exchange = options.intercept(headers, client)) return exchange;
  }
  const absl::string_view path = headers.Get(":path");
  const etcd::MethodInfo* const method = etcd::FindMethod(path);
  const bool is_grpc = IsGrpcContentType(headers.Get("content-type")) && !client->uses_http1();
  if (IsOwnHealthCheck(options, headers))
    return MakeLocalCall(this, /*method=*/nullptr, is_grpc, {headers, client, local_call_limits_});

  if (auto [rule, limits] = MatchCall(*routes_, path, headers, method, is_grpc); rule != nullptr) {
    PoolContext& pool = ChoosePool(*rule, headers);
    // Even a generic pool may consist of etcd servers.
    const bool is_hidden = ClientState::Of(*client).uses_service_port() &&
                           (!pool.view->generic || (IsClusterApiPath(path) && !SpansPools(method)));
    if (is_hidden)
      return MakeLocalCall(this, method, is_grpc, {headers, client, local_call_limits_});
    if (!pool.view->generic) {
      // On the JSON gateway's paths, nodes respond with JSON regardless of the content type.
      const bool responds_in_grpc = is_grpc && !etcd::IsGatewayPath(path);
      // The nodes limit the size of their messages themselves.
      const Call::Args args{pool,
                            client,
                            method,
                            responds_in_grpc,
                            {routes_, rule},
                            {.rate_limited_rules = std::move(limits.rate_limited_rules)}};
      const bool passes_through = method != nullptr && PassesThrough(pool, *method, headers);
      if (passes_through && etcd::IsGatewayPath(path))
        return MakeJsonCallToEtcd(*gateway_, headers, args);
      return MakeClusterCall(args, passes_through);
    }
    if (MayGoToGenericPool(path, *rule)) {
      return MakeGenericCall(
          {pool, client, /*method=*/nullptr, is_grpc, {routes_, rule}, std::move(limits)}, *rule);
    }
  }
  // No pool takes the call, so the balancer serves or rejects it.
  if (is_grpc && !SpansPools(method)) {
    routes_->unmatched_stats().RecordError(absl::StatusCode::kUnimplemented, path,
                                           /*may_be_misrouted=*/method == nullptr, loop.now());
  }
  return MakeLocalCall(this, method, is_grpc, {headers, client, local_call_limits_});
}

}  // namespace synod::balancer
