// Ties a call to one cluster, and interprets failures with that cluster's state. An election or a
// lost quorum is no fault of the node that has the call.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_CLUSTER_STAGE_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_CLUSTER_STAGE_H_

#include <optional>

#include "balancer/failover/stage.h"
#include "common/etcd/methods.h"

namespace synod::balancer {

// Returns true if `call` is of a kind that waits for a quorum, and its pool has none.
bool IsQuorumMissing(const CallStateMachine& call);

class ClusterStage final : public Stage {
 public:
  // `method` is null if the method is unknown.
  explicit ClusterStage(const etcd::MethodInfo* method) : method_(method) {}

  // Reports that the attempt has extended the client's response, so its failure counts as the
  // first.
  void OnResponseAdvanced() { has_advanced_ = true; }

  Step Before(CallStateMachine& call) override;
  Verdict After(CallStateMachine& call, AttemptError& error) override;
  void OnSend(CallStateMachine& call) override;
  bool Observe(CallStateMachine& call, Event event) override;
  bool ExcusesSilence(const CallStateMachine& call, absl::Duration silence) const override;
  std::optional<CallFailure> FindOutage(const CallStateMachine& call) const override;
  void AdjustFailure(const CallStateMachine& call, CallFailure& failure) const override;

 private:
  // Resets the retry limits if the attempt has made progress, or was a healthy stream.
  void CreditProgress(CallStateMachine& call);

  const etcd::MethodInfo* const method_;
  bool has_advanced_ = false;  // See OnResponseAdvanced().
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_CLUSTER_STAGE_H_
