// The state of one proxy thread. Its PoolContext for each pool has the router and the connections
// to the backends.
//
// Thread safety: ProxyWorker::counters and PoolStats may be used from any thread. Everything else
// is confined to the event loop thread.
#ifndef SYNOD_BALANCER_PROXY_WORKER_H_
#define SYNOD_BALANCER_PROXY_WORKER_H_

#include <array>
#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "balancer/failover/call_context.h"
#include "balancer/proxy/connection_pool.h"
#include "balancer/proxy/flow_window.h"
#include "balancer/proxy/options.h"
#include "common/http/server/server_connection.h"
#include "common/limits/memory_budget.h"

namespace synod::balancer {

class BackendCall;
class Call;
class ProxyWorker;

// What the workers have observed of a pool, apart from its backends. All workers share it.
struct PoolStats {
  // Returns the counters of the calls that ended without a backend. `pool` is the name of this pool
  // or of one of its shards. The counters last for as long as they have an owner.
  std::shared_ptr<CompletedCalls> UnroutedCalls(const std::string& pool);

  GenericMethods generic_methods;
  // The methods that have succeeded as unary calls under a fixed limit. Indexed by MethodId.
  std::array<std::atomic<bool>, kMethodIdCount> unary_methods = {};

 private:
  absl::Mutex mutex_;
  std::map<std::string, std::weak_ptr<CompletedCalls>> unrouted_calls_ ABSL_GUARDED_BY(mutex_);
};
using PoolStatsMap = std::map<std::string, std::shared_ptr<PoolStats>>;  // Keyed by pool name.

// Outlives all of its `backend_calls`, even if the pool is removed. In a sharded cluster, a route
// leads to the root's context, which owns and outlives the contexts of the other shards.
struct PoolContext : CallContext {
  PoolContext(ProxyWorker* owner, const View& initial_view, std::shared_ptr<PoolStats> pool_stats);
  ~PoolContext();

  // Also creates, updates and removes the contexts of the shards in `new_view`. A removed shard
  // loses its connections and backends.
  void SetView(const View& new_view, const BackendTls& tls);

  // Ends the calls that the routes or the view no longer permit (call_review.h). Should follow
  // SetView(), once all pools are in place.
  void ReviewCallsIfDue();

  // Must be called periodically. Finds stalled calls, and frees unused connections and shards.
  void Sweep();
  // Like Sweep(), but for a pool that has been removed. Returns true if it can be deleted.
  bool SweepRemoved();

  // Returns true if calls wait for a leader, writes get sessions, and streams are resumed. All of
  // that requires the backends to be nodes of a known cluster.
  bool hides_failures() const;
  // Returns RetryRules::max_backend_wait for a new call.
  absl::Duration MaxBackendWait(const RouteRule& rule) const;

  ProxyWorker& worker;
  const std::shared_ptr<PoolStats> stats;
  const std::shared_ptr<CompletedCalls> unrouted_calls;  // Covers only this shard.
  GenericMethods::Cache generic_method_cache;
  RetryBudget hedging_budget;  // See hedged_relay.h.
  ConnectionPool connections;
  std::vector<BackendCall*> backend_calls;  // Maintained by BackendCall.
  // Maintained by Call. Includes the calls that have moved on to another pool.
  std::vector<Call*> client_calls;
  bool needs_review = false;  // See ReviewCallsIfDue().
  // When the view last had a ready backend. Meaningful only while it has none.
  MonotonicTime last_ready_time = MonotonicTime::InfinitePast();
  std::vector<std::unique_ptr<PoolContext>> shard_pools;  // Includes removed shards.

 private:
  void SetShardViews(const BackendTls& tls, bool is_new_map);
};

class ProxyWorker final : private EventLoop::Handler {
 public:
  // For code that makes calls of its own in the pools.
  class PoolObserver {
   public:
    virtual ~PoolObserver() = default;
    // Called if the pool now leads to another cluster, and periodically once it has been removed.
    virtual void OnPoolAbandoned(const PoolContext& pool) = 0;
    virtual void OnPoolDeleted(const PoolContext& pool) = 0;
  };

  // Dependencies shared by the workers of a proxy. `resolver` runs DNS lookups and must be
  // destroyed before the worker. The other objects must outlive the worker.
  struct Shared {
    const ProxyOptions& options;
    WorkPool& resolver;
    MemoryBudget& retry_memory;
  };
  ProxyWorker(EventLoop* event_loop, const Shared& shared, uint64_t seed);

  // See Proxy::SetRouting(). `stats` has an entry for each pool.
  void SetRouting(const Routing& routing, const PoolStatsMap& stats);
  const std::shared_ptr<const RouteTable>& routes() const { return routes_; }
  PoolContext* FindPool(const std::string& name) const;  // Returns null if there is none.
  // Returns the pool of `rule` that gets a call with `headers`.
  PoolContext& ChoosePool(const RouteRule& rule, const HeaderList& headers);
  bool HasClusterPool() const { return has_cluster_pool_; }  // Whether any is a Synod cluster.
  // Returns the pool or shard that `context` is a part of. The reference is valid until control
  // returns to the event loop, and for as long as the pool has a BackendCall.
  PoolContext& PoolOf(const CallContext& context) const { return *pools_by_context_.at(&context); }

  // Deletes `call` at the end of the loop's current iteration, when none of its code is running.
  void DeleteLater(std::unique_ptr<Exchange> call);

  const ProxyOptions& options;
  MemoryBudget& retry_memory;
  EventLoop& loop;
  Random random;
  WindowBudget windows;
  ConnectionPool::Shared connection_resources;
  CallCounters<std::atomic<uint64_t>> counters;
  PoolObserver* pool_observer = nullptr;

 private:
  friend struct PoolContext;

  void OnFlush() override { ended_calls_.clear(); }
  void Sweep();  // Runs periodically to find stalled calls and to free removed pools.

  std::shared_ptr<const RouteTable> routes_ = std::make_shared<RouteTable>();
  absl::flat_hash_map<const CallContext*, PoolContext*> pools_by_context_;
  absl::flat_hash_map<std::string, std::unique_ptr<PoolContext>> pools_;
  bool has_cluster_pool_ = false;
  std::vector<std::unique_ptr<PoolContext>> removed_pools_;
  std::vector<std::unique_ptr<Exchange>> ended_calls_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_WORKER_H_
