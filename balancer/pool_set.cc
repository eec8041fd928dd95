#include "balancer/pool_set.h"

#include <functional>
#include <set>
#include <utility>

#include "balancer/config/route_options.h"
#include "balancer/control/control_resources.h"
#include "balancer/control/registry_watcher.h"
#include "common/base/status_macros.h"
#include "common/diagnosis/diagnose.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {
namespace {

// The node names are needed to validate the weights.
constexpr absl::Duration kNodeDiscoveryTimeout = absl::Seconds(5);
// Waiting for a backend avoids rejecting the calls that arrive right after a start or a reload.
constexpr absl::Duration kBackendReadyTimeout = absl::Seconds(2);
// New overrides wait for new pools, and must be in effect within a second.
constexpr absl::Duration kHurriedReadyTimeout = absl::Milliseconds(300);
constexpr absl::Duration kReadyPollInterval = absl::Milliseconds(50);
// Only the verdicts in the log and in the timeline use a report of this age.
constexpr absl::Duration kMaxRouteReportAge = absl::Milliseconds(500);

}  // namespace

PoolSet::PoolSet(const Options* options, CertificateMonitor* certificates, Logger* log,
                 const Clock* clock)
    : options_(*options),
      resources_(std::make_shared<ControlResources>()),
      certificates_(*certificates),
      log_(log),
      clock_(clock) {}

PoolSet::~PoolSet() {
  // The controls read `pools_` until they have stopped.
  Pools stopping;
  const absl::MutexLock lock(&mutex_);
  store_ = nullptr;
  std::swap(stopping, pools_);
}

PoolSet::Pool& PoolSet::Pools::Add(Pool pool) {
  indexes_[pool.options.control.pool] = pools_.size();
  return pools_.emplace_back(std::move(pool));
}

const PoolSet::Pool* PoolSet::Pools::Find(const std::string& name) const {
  const auto found = indexes_.find(name);
  return found == indexes_.end() ? nullptr : &pools_[found->second];
}

absl::StatusOr<std::shared_ptr<const BackendCredentials>> PoolSet::LoadCredentials(
    const TlsFiles& files, const Pool* existing, const Pools& prepared) const {
  if (files.empty()) return nullptr;
  if (existing != nullptr && existing->options.tls == files)
    return existing->options.control.monitor.access.credentials;
  for (const Pool& other : prepared) {
    if (other.options.tls == files) return other.options.control.monitor.access.credentials;
  }
  ASSIGN_OR_RETURN(const std::shared_ptr<TlsContext> context,
                   TlsContext::Load(TlsContext::Side::kClient, files, clock_, log_));
  certificates_.Track(files, context);
  return std::make_shared<const BackendCredentials>(files, context);
}

absl::StatusOr<PoolSet::Pool> PoolSet::Prepare(const PoolOptions& options, const Pools& prepared,
                                               const PoolOptions* data_pool,
                                               const PoolOptions* store) const {
  Pool pool{options, &options == store ? kSharedStoreName : options.control.pool};
  ControlOptions& control = pool.options.control;
  BackendAccess& access = control.monitor.access;
  const Pool* const existing = pools_.Find(control.pool);
  ASSIGN_OR_RETURN(access.credentials, LoadCredentials(options.tls, existing, prepared));
  if (access.credentials != nullptr) pool.tls.context = access.credentials->context();
  if (existing != nullptr && existing->tls.context == pool.tls.context)
    pool.ca_removal_count = existing->ca_removal_count;
  control.resources = resources_;
  control.monitor.health_check.metadata[kBalancerIdKey] = options_.proxy.balancer_id;
  control.monitor.addresses = addresses_;
  if (&options == data_pool) control.monitor.balancer_url = options_.proxy.announced_url;
  if (&options == store) control.monitor.balancer_name = options_.name;
  if (store != nullptr) control.overrides.reset();
  if (store != nullptr && shared_settings_)
    control.overrides = SelectOverrides(*shared_settings_, pool.shared_name, control);
  pool.tls.server_name = access.tls_server_name;
  pool.tls.authority = access.authority;
  pool.tls.has_client_certificate = !options.tls.certificate.empty();
  if (control.seeds.registry)
    control.registry = prepared.Find(control.seeds.registry->pool)->watcher;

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

bool PoolSet::HasPendingOverrides() const {
  const std::shared_ptr<const Control> control = store();
  return control != nullptr && shared_settings_ &&
         control->view()->settings_version > shared_settings_->version();
}

absl::Status PoolSet::AwaitNewPools(const Pools& pools) const {
  const MonotonicTime start_time = clock_->Monotonic();
  const auto remaining = [&](absl::Duration timeout) {
    return std::max(absl::ZeroDuration(), start_time + timeout - clock_->Monotonic());
  };
  for (const Pool& pool : pools) {
    const ControlOptions& options = pool.options.control;
    if (pools_.Find(options.pool) != nullptr) continue;
    // A registry lists only the backends that are running at the moment.
    if (!options.seeds.registry) {
      RETURN_IF_ERROR(WithPoolName(
          options.pool, pool.control->AwaitValidWeightNames(remaining(kNodeDiscoveryTimeout))));
    }
    while (!pool.control->AwaitReady(remaining(kHurriedReadyTimeout)) &&
           remaining(kBackendReadyTimeout) > absl::ZeroDuration() && !HasPendingOverrides()) {
      pool.control->AwaitReady(std::min(kReadyPollInterval, remaining(kBackendReadyTimeout)));
    }
  }
  return absl::OkStatus();
}

absl::Status PoolSet::CheckHandover(const Pools& pools, const RouteTable& routes) const {
  std::map<const Pool*, bool> readiness;  // Many routes may lead to one large pool.
  const auto is_ready = [&readiness](const Pool* pool) {
    const auto [entry, is_new] = readiness.try_emplace(pool);
    if (is_new) entry->second = pool->control->view()->ReadyVoterCount() > 0;
    return entry->second;
  };
  for (const auto& [before, after] : routes_.MatchRules(routes)) {
    const bool was_served = std::ranges::any_of(
        before->targets, [&](const auto& target) { return is_ready(pools_.Find(target.pool)); });
    const bool would_fail = std::ranges::all_of(after->targets, [&](const auto& target) {
      return pools_.Find(target.pool) == nullptr && !is_ready(pools.Find(target.pool));
    });
    if (!was_served || !would_fail) continue;
    return absl::FailedPreconditionError(
        absl::StrCat("the new pool \"", after->targets.front().pool,
                     "\" has no ready backend, but would take over a working route; add the pool "
                     "first, and then change the route"));
  }
  return absl::OkStatus();
}

absl::StatusOr<PoolSet::Pools> PoolSet::PrepareAll(const std::vector<PoolOptions>& pools,
                                                   const RouteTable& routes) const {
  const PoolOptions* const data_pool = FindDataPool(routes, pools);
  const PoolOptions* const store = FindStorePool(routes, pools);
  std::set<std::string> stores;
  for (const PoolOptions& options : pools) {
    if (options.control.seeds.registry) stores.insert(options.control.seeds.registry->pool);
  }
  Pools next;
  for (const PoolOptions& options : pools) {
    const std::string& name = options.control.pool;
    absl::StatusOr<Pool> prepared = Prepare(options, next, data_pool, store);
    if (!prepared.ok()) return WithPoolName(name, prepared.status());
    Pool& pool = next.Add(*std::move(prepared));
    if (!stores.contains(name)) continue;
    if (const Pool* const existing = pools_.Find(name)) pool.watcher = existing->watcher;
    if (pool.watcher == nullptr) pool.watcher = RegistryWatcher::Start(pool.control, log_, clock_);
  }
  RETURN_IF_ERROR(AwaitNewPools(next));
  RETURN_IF_ERROR(CheckHandover(next, routes));
  return next;
}

absl::Status PoolSet::Check(const std::vector<PoolOptions>& pools, const RouteTable& routes) const {
  return PrepareAll(pools, routes).status();
}

absl::Status PoolSet::Configure(const std::vector<PoolOptions>& pools, const RouteTable& routes) {
  ASSIGN_OR_RETURN(Pools next, PrepareAll(pools, routes));
  const PoolOptions* const data_pool = FindDataPool(routes, pools);
  const PoolOptions* const store = FindStorePool(routes, pools);

  routes_.CarryRatesOverTo(routes);
  data_pool_ = options_.console_data.enabled && data_pool != nullptr ? data_pool->control.pool : "";
  absl::ReleasableMutexLock lock(&mutex_);
  routes_ = routes;
  route_report_ = nullptr;
  store_ = store != nullptr ? next.Find(store->control.pool)->control : nullptr;
  const Pools previous = std::exchange(pools_, std::move(next));
  lock.Release();  // The steps below wait for other threads, which must not delay Sources().

  // The proxy must receive the routes, the TLS settings and the new backends in one step.
  // Synod clusters come last, so that a failover does not wait for thousands of generic pools.
  for (const bool is_generic : {true, false}) {
    for (const Pool& pool : previous) {
      if (pool.options.control.generic == is_generic) pool.control->SetPublishCallback(nullptr);
    }
    for (const Pool& pool : pools_) {
      if (pool.options.control.generic == is_generic && previous.Find(pool.options.control.pool))
        pool.control->Reconfigure(pool.options.control);
    }
  }
  if (proxy_ == nullptr) return absl::OkStatus();
  proxy_.load()->SetRouting(routing());
  admin_proxy_->SetRouting(admin_routing());
  PublishViews();
  AwaitWorkers();
  return absl::OkStatus();
}

void PoolSet::SetOverrides(const cluster::v1::SharedSettings& settings) {
  shared_settings_ = settings;
  for (Pool& pool : pools_) {
    ControlOptions& control = pool.options.control;
    const OverridesByShard overrides = SelectOverrides(settings, pool.shared_name, control);
    const std::optional<OverridesByShard> previous = std::exchange(control.overrides, overrides);
    // Only a pool with owners cares whether it has no overrides, or does not know them.
    const bool was_waiting = !previous && control.registry_mode() != RegistryMode::kPool;
    if (was_waiting || previous.value_or(OverridesByShard()) != overrides)
      pool.control->Reconfigure(control);
  }
  AwaitWorkers();
}

void PoolSet::AwaitWorkers() const {
  if (const Proxy* const proxy = proxy_.load()) proxy->AwaitWorkers();
}

std::shared_ptr<const Control> PoolSet::store() const {
  const absl::MutexLock lock(&mutex_);
  return store_;
}

void PoolSet::Report(cluster::v1::BalancerReport& report) const {
  const absl::MutexLock lock(&mutex_);
  for (const Pool& pool : pools_)
    ReportPool(*pool.control, pool.shared_name, pool.options.control.settings, report);
}

void PoolSet::ReconnectAfterCaRemovals() {
  // Pools that share a context keep sharing their credentials.
  std::map<const TlsContext*, std::shared_ptr<const BackendCredentials>> replacements;
  for (Pool& pool : pools_) {
    const uint64_t count = pool.tls.context == nullptr ? 0 : pool.tls.context->CaRemovalCount();
    if (std::exchange(pool.ca_removal_count, count) == count) continue;
    std::shared_ptr<const BackendCredentials>& credentials = replacements[pool.tls.context.get()];
    if (credentials == nullptr)
      credentials = std::make_shared<const BackendCredentials>(pool.options.tls, pool.tls.context);
    pool.options.control.monitor.access.credentials = credentials;
    pool.control->Reconfigure(pool.options.control);
  }
}

Routing PoolSet::routing() const {
  Routing routing{.pools = {}, .routes = routes_};
  for (const Pool& pool : pools_) routing.pools.push_back({pool.control->view(), pool.tls});
  return routing;
}

ExplainedRouting PoolSet::DescribeRouting() const {
  const absl::MutexLock lock(&mutex_);
  ExplainedRouting routing{.routes = routes_};
  for (const Pool& pool : pools_) {
    const ControlOptions& control = pool.options.control;
    routing.pools[control.pool] = {pool.control->view(), control.settings.max_calls_per_backend};
  }
  return routing;
}

Routing PoolSet::admin_routing() const {
  const Pool* const pool = pools_.Find(data_pool_);
  if (pool == nullptr) return {};
  Routing routing = Routing::To({pool->control->view(), pool->tls});
  routing.routes.CopyClusterAccess(routes_);
  return routing;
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
  // The margin keeps a call that comes slightly early from being skipped.
  if (clock_->Monotonic() < next_traffic_time_) return;
  next_traffic_time_ = clock_->Monotonic() + TrafficHistory::kUpdateInterval * 0.9;

  std::set<std::string> shard_pools;
  for (Pool& pool : pools_) {
    const std::shared_ptr<const View> view = pool.control->view();
    // While a pool has calls, and shortly afterward, each tick produces a new view.
    if (std::exchange(pool.sampled_view, view).lock() == view && view->generic) {
      pool.traffic->UpdateIdle(proxy_.load()->counters(view->pool).unrouted_calls,
                               clock_->Monotonic());
      continue;
    }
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
  const std::string name = control->view()->pool;
  // An HTTP handler of the proxy may run before Attach().
  const auto counters = [proxy = proxy_.load(), name] {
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
          .routes = [this] { return ReportRoutes()->all(); },
          .own_routes = [this, name] { return ReportRoutes()->Of(name); },
          .cluster_traffic = cluster_traffic.get(),
          .shard_diagnosis = [control] { return control->DiagnoseWithoutShards(); },
          .awaits_routes = routes_.is_pending};
}

std::shared_ptr<const RouteReport> PoolSet::ReportRoutes() const {
  const absl::MutexLock lock(&mutex_);
  const MonotonicTime now = clock_->Monotonic();
  if (route_report_ != nullptr && now - route_report_time_ < kMaxRouteReportAge)
    return route_report_;

  RouteReport::Readiness readiness;
  for (const Pool& pool : pools_) {
    readiness[pool.options.control.pool] = pool.control->view()->ReadyVoterCount() > 0;
  }
  route_report_time_ = now;
  return route_report_ = std::make_shared<RouteReport>(routes_.Results(now), std::move(readiness));
}

void PoolSet::SetReloadStatus(const absl::Status& status) {
  const absl::MutexLock lock(&mutex_);
  reload_error_ = std::string(status.message());
}

void PoolSet::AddEvidence(const std::string& pool, bool is_first,
                          diagnosis::Evidence& evidence) const {
  // Only the first pool reports the calls that match no route, because any client can cause them.
  ReportRoutes()->AddEvidence(pool, /*with_unrouted_calls=*/is_first, evidence);
  if (pool == kEtcdPool) evidence.is_spare_pool = false;
  const absl::MutexLock lock(&mutex_);
  evidence.reload_error = reload_error_;
}

std::vector<StateSource> PoolSet::Sources() const {
  const absl::MutexLock lock(&mutex_);
  route_report_ = nullptr;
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
