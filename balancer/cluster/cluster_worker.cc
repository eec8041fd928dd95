#include "balancer/cluster/cluster_worker.h"

#include "balancer/cluster/switch/switch_stage.h"

namespace synod::balancer {

ClusterWorker::ClusterWorker(ProxyWorker* worker, ClusterObservations* shared, const Clock* clock)
    : worker_(*worker), shared_(*shared), clock_(*clock) {
  worker_.pool_observer = this;
}

ClusterWorker::~ClusterWorker() {
  worker_.pool_observer = nullptr;
}

// A reload removes neither of the two pools.
void ClusterWorker::OnRoutingChanged() {
  PoolContext* const etcd = worker_.FindPool(kEtcdPool);
  if (etcd == nullptr || switch_tracker_ != nullptr) return;
  switch_tracker_ = std::make_unique<SwitchTracker>(worker_.FindPool(kDefaultPool), etcd,
                                                    &shared_.switch_evidence, &clock_);
}

SwitchTracker* ClusterWorker::FindPendingSwitch(const PoolContext& pool,
                                                const etcd::MethodInfo* method,
                                                const HeaderList& headers) const {
  const bool is_pending = switch_tracker_ != nullptr && !switch_tracker_->has_switched() &&
                          &pool == &switch_tracker_->synod() && method != nullptr &&
                          PassesThroughToEtcd(*method, headers);
  return is_pending ? switch_tracker_.get() : nullptr;
}

SessionBroker& ClusterWorker::BrokerOf(const CallContext& shard) {
  std::unique_ptr<SessionBroker>& broker = brokers_[&shard];
  if (broker == nullptr) broker = std::make_unique<SessionBroker>(&worker_.PoolOf(shard));
  return *broker;
}

void ClusterWorker::Acquire(SessionStage& waiter) {
  BrokerOf(waiter.call().context()).Acquire(&waiter);
}

void ClusterWorker::Cancel(SessionStage& waiter) {
  BrokerOf(waiter.call().context()).Cancel(&waiter);
}

void ClusterWorker::OnSessionExpired(SessionStage& stage) {
  BrokerOf(stage.call().context()).ForgetUser(stage.call().request_headers());
}

void ClusterWorker::OnPoolAbandoned(const PoolContext& pool) {
  if (const auto found = brokers_.find(&pool); found != brokers_.end())
    found->second->CancelUnawaitedRequests();
}

// A pool is deleted only when it has no calls, so its broker has none either.
void ClusterWorker::OnPoolDeleted(const PoolContext& pool) {
  brokers_.erase(&pool);
}

}  // namespace synod::balancer
