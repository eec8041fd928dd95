#include "balancer/proxy/worker.h"

#include <algorithm>
#include <utility>

#include "absl/algorithm/container.h"
#include "balancer/policies/split.h"
#include "balancer/proxy/backend_call.h"
#include "balancer/proxy/call_review.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kSweepInterval = absl::Milliseconds(250);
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

// The expiry of the owners advances every few seconds, which concerns no open call.
bool HasNewOwners(const View& before, const View& after) {
  return after.ownership &&
         (!before.ownership || before.ownership->owners != after.ownership->owners ||
          before.ownership->election_revision != after.ownership->election_revision);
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
  worker.pools_by_context_[this] = this;
}

PoolContext::~PoolContext() {
  if (worker.pool_observer != nullptr) worker.pool_observer->OnPoolDeleted(*this);
  worker.pools_by_context_.erase(this);
}

void PoolContext::SetView(const View& new_view, const BackendTls& tls) {
  const std::shared_ptr<const View> previous = std::exchange(view, CopyViewForWorker(new_view));
  if (router.readiness() != Router::Readiness::kNone) last_ready_time = worker.loop.now();
  router.SetView(view);
  SetShardViews(tls, /*is_new_map=*/view->shard_map != previous->shard_map);
  if (view->cluster_uuid != previous->cluster_uuid && worker.pool_observer != nullptr)
    worker.pool_observer->OnPoolAbandoned(*this);
  connections.SetTls(tls);
  connections.SetView(*view);
  if (HasNewOwners(*previous, *view)) worker.PoolOf(*root).needs_review = true;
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
    PoolContext& pool = worker.PoolOf(*FindShard(shard->shard));
    if (is_new_map || pool.view->version != shard->version || pool.connections.tls() != tls)
      pool.SetView(*shard, tls);
  }
  for (const auto& [name, pool] : removed) {
    View empty;
    empty.pool = pool->view->pool;
    empty.policy = pool->view->policy;
    empty.shard = name;
    worker.PoolOf(*pool).SetView(empty, tls);
  }
}

void PoolContext::ReviewCallsIfDue() {
  if (needs_review) needs_review = ReviewCalls(*this);
}

void PoolContext::Sweep() {
  ReviewCallsIfDue();
  EndCallsToClosedBackends(*this);
  for (BackendCall* call : backend_calls) call->CheckStall();
  connections.FreeRetired();
  std::erase_if(shard_pools, [this](const std::unique_ptr<PoolContext>& pool) {
    if (FindShard(pool->view->shard) != pool.get()) return pool->SweepRemoved();
    pool->Sweep();
    return false;
  });
}

bool PoolContext::SweepRemoved() {
  ReviewCallsIfDue();
  if (worker.pool_observer != nullptr) worker.pool_observer->OnPoolAbandoned(*this);
  for (BackendCall* call : backend_calls) {
    if (view->generic) call->retry_state().StopWaiting();
  }
  if (backend_calls.empty()) connections.RetireAll();
  connections.FreeRetired();
  bool is_unused = client_calls.empty() && backend_calls.empty() && connections.empty();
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
  // A dead owner is replaced only when its lease has expired.
  const absl::Duration limit = view->ownership
                                   ? worker.options.max_wait
                                   : std::min(worker.options.max_wait, kBackendRestartTime);
  const bool is_ready = router.readiness() != Router::Readiness::kNone;
  return is_ready ? limit : last_ready_time + limit - worker.loop.now();
}

ProxyWorker::ProxyWorker(EventLoop* event_loop, const Shared& shared, uint64_t seed)
    : options(shared.options),
      retry_memory(shared.retry_memory),
      loop(*event_loop),
      random(seed),
      windows(options),
      connection_resources(event_loop, &shared.resolver, options) {
  Sweep();
}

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

  const auto review = [](PoolContext& pool) {
    pool.needs_review = true;
    pool.ReviewCallsIfDue();
  };
  for (const auto& [name, pool] : pools_) review(*pool);
  for (const auto& pool : removed_pools_) review(*pool);
}

PoolContext& ProxyWorker::ChoosePool(const RouteRule& rule, const HeaderList& headers) {
  const auto router_of = [this](const std::string& pool) -> const Router& {
    return FindPool(pool)->router;
  };
  return *FindPool(ChooseTarget(rule, headers, router_of, random).pool);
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

void ProxyWorker::DeleteLater(std::unique_ptr<Exchange> call) {
  ended_calls_.push_back(std::move(call));
  loop.ScheduleFlush(this);
}

}  // namespace synod::balancer
