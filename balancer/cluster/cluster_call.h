// The client side of a call to a Synod cluster whose method the balancer knows. The method's row in
// common/etcd/methods.h determines where the call starts and how the balancer's errors read.
//
// A write that may have been executed always fails with UNAVAILABLE, because any other error would
// tell the client that nothing happened.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_CLUSTER_CALL_H_
#define SYNOD_BALANCER_CLUSTER_CLUSTER_CALL_H_

#include <memory>

#include "balancer/proxy/call.h"
#include "balancer/cluster/switch/switch_stage.h"
#include "balancer/proxy/plain_relay.h"

namespace synod::balancer {

class ClusterCall : public Call, private EtcdLeg::Client {
 public:
  // Precondition: args.method is not null.
  explicit ClusterCall(const Args& args);

  void OnDrain() final;

 protected:
  // Starts `backend_call_`. Unless shards or etcd are involved, this amounts to
  // ClusterFailover::StartInSession(). May end the call before returning.
  void StartInCluster();

  // Returns false if the shard of `backend_call_` has nothing to do with the call's failures.
  virtual bool uses_one_shard() const { return true; }
  bool is_on_etcd() const { return etcd_leg_ != nullptr && etcd_leg_->is_active(); }
  bool is_draining() const { return is_draining_; }  // The balancer is shutting down.

 private:
  void CheckMethod() final;
  bool is_endless() const final;
  bool IsSafeToRepeat() const final;
  void AdjustFailure(CallFailure& failure) const final;
  bool HasEnded() const final { return is_response_complete(); }
  void StartInSynod() final;

  std::unique_ptr<EtcdLeg> etcd_leg_;  // Null unless the call began before a switch from etcd.
  bool is_draining_ = false;
};

// A call to a Synod cluster whose method the balancer does not know, such as one of a newer
// release.
class UnknownClusterCall final : public GenericCall {
 public:
  using GenericCall::GenericCall;

 private:
  void AdjustFailure(CallFailure& failure) const override;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_CLUSTER_CALL_H_
