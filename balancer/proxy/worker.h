// The state of one proxy thread. The ProxyWorker routes each call to a pool. Its PoolContext for
// that pool has the router, the backend connections and the sessions.
//
// Thread safety: ProxyWorker::counters and PoolStats may be used from any thread. Everything else
// is confined to the event loop thread.
#ifndef SYNOD_BALANCER_PROXY_WORKER_H_
#define SYNOD_BALANCER_PROXY_WORKER_H_

#include <array>
#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "balancer/failover/call_state_machine.h"
#include "balancer/proxy/connection_pool.h"
#include "balancer/proxy/flow_window.h"
#include "balancer/server/proxy.h"
#include "balancer/cluster/session_broker.h"
#include "balancer/cluster/switch/switch_evidence.h"
#include "balancer/cluster/newest_revision.h"
#include "balancer/cluster/stages/shard_stage.h"
#include "common/grpc/server_call.h"
#include "common/http/server/server_connection.h"

namespace synod::balancer {

class BackendCall;
class SwitchTracker;

// What the workers have observed of a pool, apart from its backends. All workers share it.
struct PoolStats {
  // Returns the counters of the calls that ended without a backend. `pool` is the name of this pool
  // or of one of its shards. The counters last for as long as they have an owner.
  std::shared_ptr<CompletedCalls> UnroutedCalls(const std::string& pool);

  GenericMethods generic_methods;
  // The methods that have succeeded as unary calls under a fixed limit. Indexed by MethodId.
  std::array<std::atomic<bool>, kMethodIdCount> unary_methods = {};
  NewestRevision newest_revision;
  SwitchEvidence switch_evidence;  // Used in kDefaultPool, if there is a kEtcdPool.

 private:
  absl::Mutex mutex_;
  std::map<std::string, std::weak_ptr<CompletedCalls>> unrouted_calls_ ABSL_GUARDED_BY(mutex_);
};

// Outlives all of its `backend_calls`, even if the pool is removed. In a sharded cluster, a route
// leads to the root's context, which owns and outlives the contexts of the other shards.
struct PoolContext : CallContext {
  PoolContext(ProxyWorker* owner, const View& initial_view, std::shared_ptr<PoolStats> pool_stats);

  // Also creates, updates and removes the contexts of the shards in `new_view`. A removed shard
  // loses its connections and backends.
  void SetView(const View& new_view, const BackendTls& tls);

  // See FindShardContext(). Every shard in shard_map() has a context. The pointer is valid
  // until control returns to the event loop, and for as long as the context has a BackendCall.
  PoolContext* FindShard(absl::string_view name) const {
    return static_cast<PoolContext*>(FindShardContext(*this, name));
  }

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
  RetryBudget hedging_budget;  // See repeatable_call.h.
  ConnectionPool connections;
  std::vector<BackendCall*> backend_calls;  // Maintained by BackendCall.
  size_t client_call_count = 0;  // Includes the calls that have moved on to another pool.
  // When the view last had a ready backend. Meaningful only while it has none.
  MonotonicTime last_ready_time = MonotonicTime::InfinitePast();
  std::vector<std::unique_ptr<PoolContext>> shard_pools;  // Includes removed shards.
  SessionBroker sessions{this};  // Owns calls, so it must be destroyed first.

 private:
  void SetShardViews(const BackendTls& tls, bool is_new_map);
};

class ProxyWorker final : public HttpService {
 public:
  // Dependencies shared by the workers of a proxy. `resolver` runs DNS lookups and must be
  // destroyed before the worker. The other objects must outlive the worker.
  struct Shared {
    const ProxyOptions& options;
    WorkPool& resolver;
    MemoryBudget& retry_memory;
    const Clock& clock;
    JsonGateway* gateway;  // Null unless there is a kEtcdPool.
  };
  ProxyWorker(EventLoop* event_loop, const Shared& shared, uint64_t seed);
  ~ProxyWorker() override;

  // See Proxy::SetRouting(). `stats` has an entry for each pool.
  void SetRouting(const Routing& routing, const PoolStatsMap& stats);
  const RouteTable& routes() const { return *routes_; }
  PoolContext* FindPool(const std::string& name) const;      // Returns null if there is none.
  bool HasClusterPool() const { return has_cluster_pool_; }  // Whether any is a Synod cluster.

  // Returns true if a call that has been routed to `pool` must begin with an EtcdLeg.
  bool PassesThrough(const PoolContext& pool, const etcd::MethodInfo& method,
                     const HeaderList& headers) const;
  SwitchTracker* switch_tracker() const { return switch_tracker_.get(); }  // May be null.

  void OnConnection(ServerConnection* client) override;
  std::unique_ptr<Exchange> Begin(const HeaderList& headers, ServerConnection* client) override;

  const ProxyOptions& options;
  MemoryBudget& retry_memory;
  EventLoop& loop;
  Random random;
  WindowBudget windows;
  ConnectionPool::Shared connection_resources;
  CallCounters<std::atomic<uint64_t>> counters;

 private:
  PoolContext& ChoosePool(const RouteRule& rule, const HeaderList& headers);
  bool MayGoToGenericPool(absl::string_view path, const RouteRule& rule) const;
  void Sweep();  // Runs periodically to find stalled calls and to free removed pools.

  const Clock& clock_;
  JsonGateway* const gateway_;
  const GrpcServerLimits local_call_limits_;
  // Every ClientState holds a reference, so the use count follows the number of client connections.
  const std::shared_ptr<const void> client_counter_ = std::make_shared<char>();
  std::shared_ptr<const RouteTable> routes_ = std::make_shared<RouteTable>();
  absl::flat_hash_map<std::string, std::unique_ptr<PoolContext>> pools_;
  bool has_cluster_pool_ = false;
  std::vector<std::unique_ptr<PoolContext>> removed_pools_;
  std::unique_ptr<SwitchTracker> switch_tracker_;  // Has calls in the pools.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_WORKER_H_
