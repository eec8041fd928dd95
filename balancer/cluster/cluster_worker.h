// What one proxy thread keeps for the pools that are Synod clusters: their sessions, and the
// progress of a switch from etcd.
//
// Not thread-safe, except for ClusterObservations.
#ifndef SYNOD_BALANCER_CLUSTER_CLUSTER_WORKER_H_
#define SYNOD_BALANCER_CLUSTER_CLUSTER_WORKER_H_

#include <memory>

#include "absl/container/flat_hash_map.h"
#include "balancer/cluster/newest_revision.h"
#include "balancer/cluster/session_broker.h"
#include "balancer/cluster/stages/session_stage.h"
#include "balancer/cluster/switch/switch_evidence.h"
#include "balancer/cluster/switch/switch_tracker.h"
#include "balancer/proxy/worker.h"
#include "common/base/clock.h"
#include "common/etcd/methods.h"

namespace synod::balancer {

// What the workers of a proxy learn together.
struct ClusterObservations {
  NewestRevisions newest_revisions;
  SwitchEvidence switch_evidence;  // Concerns kDefaultPool, if there is a kEtcdPool.
};

class ClusterWorker final : public SessionSource, private ProxyWorker::PoolObserver {
 public:
  // The arguments must outlive this object.
  ClusterWorker(ProxyWorker* worker, ClusterObservations* shared, const Clock* clock);
  ~ClusterWorker() override;

  // Must follow ProxyWorker::SetRouting().
  void OnRoutingChanged();

  // Returns the broker of a pool or of one of its shards.
  SessionBroker& BrokerOf(const CallContext& shard);
  // Returns the tracker of the switch if etcd still serves this call, which has been routed to
  // `pool`. Otherwise returns null. `method` is null if the method is unknown.
  SwitchTracker* FindPendingSwitch(const PoolContext& pool, const etcd::MethodInfo* method,
                                   const HeaderList& headers) const;

  // SessionSource implementation.
  void Acquire(SessionStage& waiter) override;
  void Cancel(SessionStage& waiter) override;
  void OnSessionExpired(SessionStage& stage) override;

 private:
  void OnPoolAbandoned(const PoolContext& pool) override;
  void OnPoolDeleted(const PoolContext& pool) override;

  ProxyWorker& worker_;
  ClusterObservations& shared_;
  const Clock& clock_;
  absl::flat_hash_map<const CallContext*, std::unique_ptr<SessionBroker>> brokers_;
  std::unique_ptr<SwitchTracker> switch_tracker_;  // Null unless there is a kEtcdPool.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_CLUSTER_WORKER_H_
