#include "balancer/pool_set.h"

#include <functional>
#include <set>
#include <utility>

#include "balancer/config/route_options.h"
#include "common/base/status_macros.h"
#include "common/diagnosis/diagnose.h"
#include "common/etcd/shard_map.h"
#include "common/grpc/credentials.h"

namespace synod::balancer {
namespace {

// The node names are needed to validate the weights.
constexpr absl::Duration kNodeDiscoveryTimeout = absl::Seconds(5);
// Waiting for a backend avoids rejecting the calls that arrive right after a start or a reload.
constexpr absl::Duration kBackendReadyTimeout = absl::Seconds(2);

}  // namespace

PoolSet::~PoolSet() {
  // The control loops read `pools_` until they have stopped.
  std::vector<Pool> stopping;
  const absl::MutexLock lock(&mutex_);
  stopping.swap(pools_);
}

const PoolSet::Pool* PoolSet::Find(const std::vector<Pool>& pools, const std::string& name) {
  for (const Pool& pool : pools) {
    if (pool.options.control.pool == name) return &pool;
  }
  return nullptr;
}

absl::StatusOr<PoolSet::Pool> PoolSet::Prepare(const PoolOptions& options,
                                               const std::vector<Pool>& prepared,
                                               bool serves_keys) const {
  Pool pool{options};
  ControlOptions& control = pool.options.control;
  BackendAccess& access = control.monitor.access;
  const Pool* const existing = Find(pools_, control.pool);
  if (existing != nullptr && existing->options.tls == options.tls) {
    pool.tls.context = existing->tls.context;
    access.credentials = existing->options.control.monitor.access.credentials;
  } else if (!options.tls.empty()) {
    ASSIGN_OR_RETURN(pool.tls.context,
                     TlsContext::Load(TlsContext::Side::kClient, options.tls, clock_, log_));
    certificates_.Track(options.tls, pool.tls.context);
    access.credentials = ChannelCredentials(options.tls);
  }
  control.monitor.health_check.metadata[kBalancerIdKey] = options_.proxy.balancer_id;
  control.monitor.addresses = addresses_;
  if (serves_keys) control.monitor.balancer_url = options_.proxy.announced_url;
  pool.tls.server_name = access.tls_server_name;
  pool.tls.authority = access.authority;
  pool.tls.has_client_certificate = !options.tls.certificate.empty();
  if (control.seeds.registry)
    control.registry = Find(prepared, control.seeds.registry->pool)->control;

  pool.traffic = existing != nullptr ? existing->traffic
                                     : std::make_shared<TrafficHistory>(
                                           clock_->Monotonic(), options_.access_log.slow_threshold);
  if (!control.generic) {
    pool.cluster_traffic = existing != nullptr
                               ? existing->cluster_traffic
                               : std::make_shared<TrafficHistory>(clock_->Monotonic());
  }
  // The certificates concern the whole balancer, so only the first pool reports them.
  control.own_conditions = [this, traffic = pool.traffic, is_first = prepared.empty()] {
    std::vector<cluster::v1::Condition> conditions;
    if (is_first)
      conditions = diagnosis::CertificateConditions(certificates_.expiries(), clock_->Wall());
    for (const auto& condition : traffic->Conditions()) conditions.push_back(condition);
    return conditions;
  };
  control.add_evidence =
      std::bind_front(&PoolSet::AddEvidence, this, control.pool, /*is_first=*/prepared.empty());
  control.shard_conditions = [this](const std::string& name) {
    return ShardTraffic(name)->Conditions();
  };
  if (existing != nullptr) RETURN_IF_ERROR(existing->control->CheckOptions(control));
  pool.control = existing != nullptr ? existing->control : Control::Start(control, log_, clock_);
  return pool;
}

absl::Status PoolSet::AwaitNewPools(const std::vector<Pool>& pools) const {
  const MonotonicTime start_time = clock_->Monotonic();
  const auto remaining = [&](absl::Duration timeout) {
    return std::max(absl::ZeroDuration(), start_time + timeout - clock_->Monotonic());
  };
  for (const Pool& pool : pools) {
    const ControlOptions& options = pool.options.control;
    if (Find(pools_, options.pool) != nullptr) continue;
    // A registry lists only the backends that are running at the moment.
    if (!options.seeds.registry) {
      RETURN_IF_ERROR(WithPoolName(
          options.pool, pool.control->AwaitValidWeightNames(remaining(kNodeDiscoveryTimeout))));
    }
    pool.control->AwaitReady(remaining(kBackendReadyTimeout));
  }
  return absl::OkStatus();
}

absl::Status PoolSet::CheckHandover(const std::vector<Pool>& pools,
                                    const RouteTable& routes) const {
  const auto is_ready = [](const Pool* pool) {
    return pool->control->view()->ReadyVoterCount() > 0;
  };
  for (const auto& [before, after] : routes_.MatchRules(routes)) {
    const bool was_served = std::ranges::any_of(
        before->targets, [&](const auto& target) { return is_ready(Find(pools_, target.pool)); });
    const bool would_fail = std::ranges::all_of(after->targets, [&](const auto& target) {
      return Find(pools_, target.pool) == nullptr && !is_ready(Find(pools, target.pool));
    });
    if (!was_served || !would_fail) continue;
    return absl::FailedPreconditionError(
        absl::StrCat("the new pool \"", after->targets.front().pool,
                     "\" has no ready backend, but would take over a working route; add the pool "
                     "first, and then change the route"));
  }
  return absl::OkStatus();
}

absl::Status PoolSet::Configure(const std::vector<PoolOptions>& pools, const RouteTable& routes) {
  const PoolOptions* const data_pool = FindDataPool(routes, pools);
  std::vector<Pool> next;
  for (const PoolOptions& options : pools) {
    absl::StatusOr<Pool> pool = Prepare(options, next, /*serves_keys=*/&options == data_pool);
    if (!pool.ok()) return WithPoolName(options.control.pool, pool.status());
    next.push_back(*std::move(pool));
  }
  RETURN_IF_ERROR(AwaitNewPools(next));
  RETURN_IF_ERROR(CheckHandover(next, routes));

  routes_.CarryRatesOverTo(routes);
  data_pool_ = options_.console_data.enabled && data_pool != nullptr ? data_pool->control.pool : "";
  absl::ReleasableMutexLock lock(&mutex_);
  routes_ = routes;
  const std::vector<Pool> previous = std::exchange(pools_, std::move(next));
  lock.Release();  // The steps below wait for other threads, which must not delay Sources().
  if (proxy_ == nullptr) return absl::OkStatus();

  // The proxy must receive the routes, the TLS settings and the new backends in one step.
  for (const Pool& pool : previous) pool.control->SetPublishCallback(nullptr);
  for (const Pool& pool : pools_) pool.control->Reconfigure(pool.options.control);
  proxy_.load()->SetRouting(routing());
  admin_proxy_->SetRouting(admin_routing());
  PublishViews();
  return absl::OkStatus();
}

Routing PoolSet::routing() const {
  Routing routing{.pools = {}, .routes = routes_};
  for (const Pool& pool : pools_) routing.pools.push_back({pool.control->view(), pool.tls});
  return routing;
}

Routing PoolSet::admin_routing() const {
  const Pool* const pool = Find(pools_, data_pool_);
  return pool == nullptr ? Routing() : Routing::To({pool->control->view(), pool->tls});
}

void PoolSet::Attach(Proxy* proxy, Proxy* admin_proxy) {
  admin_proxy_ = admin_proxy;
  proxy_ = proxy;
  PublishViews();
}

void PoolSet::PublishViews() {
  for (const Pool& pool : pools_) {
    pool.control->SetPublishCallback(
        [proxy = proxy_.load(), admin_proxy = admin_proxy_](std::shared_ptr<const View> view) {
          admin_proxy->SetView(view);
          proxy->SetView(std::move(view));
        });
  }
}

std::shared_ptr<TrafficHistory> PoolSet::ShardTraffic(const std::string& pool) const {
  const absl::MutexLock lock(&shard_traffic_mutex_);
  std::shared_ptr<TrafficHistory>& traffic = shard_traffic_[pool];
  if (traffic == nullptr)
    traffic =
        std::make_shared<TrafficHistory>(clock_->Monotonic(), options_.access_log.slow_threshold);
  return traffic;
}

void PoolSet::UpdateTraffic() {
  std::set<std::string> shard_pools;
  for (const Pool& pool : pools_) {
    const std::shared_ptr<const View> view = pool.control->view();
    std::vector<TrafficHistory::Shard> shards;
    const auto update = [&](const std::string& name, const View& shard, TrafficHistory& traffic) {
      shards.push_back({name, &shard, proxy_.load()->counters(shard.pool).unrouted_calls});
      traffic.Update(shard, shards.back().unrouted_calls, clock_->Monotonic());
    };
    update(etcd::kRootShard, *view, *pool.traffic);
    for (const std::shared_ptr<const View>& shard : view->shards) {
      update(shard->shard, *shard, *ShardTraffic(shard->pool));
      shard_pools.insert(shard->pool);
    }
    if (pool.cluster_traffic != nullptr)
      pool.cluster_traffic->UpdateShards(std::move(shards), clock_->Monotonic());
  }
  const absl::MutexLock lock(&shard_traffic_mutex_);
  std::erase_if(shard_traffic_,
                [&](const auto& entry) { return !shard_pools.contains(entry.first); });
}

StateSource PoolSet::MakeSource(const std::shared_ptr<Control>& control,
                                const std::shared_ptr<TrafficHistory>& traffic,
                                const std::shared_ptr<TrafficHistory>& cluster_traffic) const {
  // An HTTP handler of the proxy may run before Attach().
  const auto counters = [proxy = proxy_.load(), name = control->view()->pool] {
    return proxy != nullptr ? proxy->counters(name) : ProxyCounters();
  };
  return {.view = [control, traffic, cluster_traffic] { return control->view(); },
          .counters = counters,
          .diagnosis = [control] { return control->Diagnose(); },
          .traffic = traffic.get(),  // Kept alive by `view`.
          .timeline = &control->timeline(),
          .console_controls = options_.console_controls,
          .control = control.get(),
          .reload_failed = !reload_error_.empty(),
          .console_data = options_.console_data.enabled,
          .routes = [this] { return RouteResults(); },
          .cluster_traffic = cluster_traffic.get(),
          .shard_diagnosis = [control] { return control->DiagnoseWithoutShards(); }};
}

std::vector<RouteResult> PoolSet::RouteResults() const {
  const absl::MutexLock lock(&mutex_);
  return routes_.Results(clock_->Monotonic());
}

void PoolSet::SetReloadStatus(const absl::Status& status) {
  const absl::MutexLock lock(&mutex_);
  reload_error_ = std::string(status.message());
}

void PoolSet::AddEvidence(const std::string& pool, bool is_first,
                          diagnosis::Evidence& evidence) const {
  const absl::MutexLock lock(&mutex_);
  if (is_first) evidence.reload_error = reload_error_;

  std::set<std::string> own_routes;
  std::set<std::string> routes_served_elsewhere;
  for (const RouteResult& result : routes_.Results(clock_->Monotonic())) {
    if (result.is_failing && (result.pool.empty() ? is_first : result.pool == pool))
      evidence.failing_routes[result.pool.empty() ? "" : result.route] = {result.last_error,
                                                                          result.failure_code};
    if (result.pool == pool) {
      // Only the calls that ask for it take a route with headers. If they fail, that is reported.
      if (!result.has_headers) own_routes.insert(result.route);
      for (const auto& [reason, routes] :
           {std::pair(Shedding::kOverload, &evidence.overloaded_routes),
            std::pair(Shedding::kRateLimit, &evidence.rate_limited_routes)}) {
        const auto index = static_cast<size_t>(reason);
        if (result.is_shedding[index]) (*routes)[result.route] = result.shed_calls[index];
      }
    } else if (const Pool* const other = Find(pools_, result.pool);
               other != nullptr && other->control->view()->ReadyVoterCount() > 0) {
      routes_served_elsewhere.insert(result.route);
    }
  }
  // The routes of a new pool are not known until Configure() has added it.
  evidence.is_spare_pool = Find(pools_, pool) != nullptr && pool != kEtcdPool &&
                           std::ranges::includes(routes_served_elsewhere, own_routes);
}

std::vector<StateSource> PoolSet::Sources() const {
  const absl::MutexLock lock(&mutex_);
  std::vector<StateSource> sources;
  const Proxy* const proxy = proxy_.load();
  for (const Pool& pool : pools_) {
    if (pool.options.control.pool == kEtcdPool && proxy != nullptr && proxy->HasSwitchedFromEtcd())
      continue;
    sources.push_back(MakeSource(pool.control, pool.traffic, pool.cluster_traffic));
    for (const std::shared_ptr<Control>& shard : pool.control->shards())
      sources.push_back(MakeSource(shard, ShardTraffic(shard->view()->pool)));
  }
  return sources;
}

}  // namespace synod::balancer
