// The attempt stages of every call to a Synod cluster. The proxy and the simulator both use them.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_CLUSTER_STAGES_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_CLUSTER_STAGES_H_

#include <utility>

#include "balancer/cluster/stages/cluster_stage.h"
#include "balancer/cluster/stages/continuation_stage.h"
#include "balancer/cluster/stages/session_stage.h"
#include "balancer/cluster/stages/shard_stage.h"
#include "balancer/failover/call_state_machine.h"
#include "balancer/failover/route_stage.h"

namespace synod::balancer {

// The stages that a relay informs of what happens to the bytes.
struct ClusterStages {
  ClusterStage& cluster;
  ShardStage& shard;
  ContinuationStage& continuation;
};

// `method` is null if the method is unknown. `sessions` is null for a call that the balancer makes
// itself, which needs no session and starts in the right shard.
inline ClusterStages AddClusterStages(CallStateMachine& call, const etcd::MethodInfo* method,
                                      SessionSource* sessions) {
  if (method == nullptr) sessions = nullptr;
  auto session = call.MakeStage<SessionStage>(&call, method, sessions);

  auto& cluster = call.AddStage<ClusterStage>(method);
  auto& shard =
      call.AddStage<ShardStage>(method, session.get(), /*chooses_shard=*/sessions != nullptr);
  call.AddStage(std::move(session));
  call.AddStage<RouteStage>();
  auto& continuation = call.AddStage<ContinuationStage>(method, call.start_time());
  return {cluster, shard, continuation};
}

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_CLUSTER_STAGES_H_
