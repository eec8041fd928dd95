// What the relays of a call to a Synod cluster need besides the call.
#ifndef SYNOD_BALANCER_CLUSTER_RELAY_ARGS_H_
#define SYNOD_BALANCER_CLUSTER_RELAY_ARGS_H_

#include "balancer/cluster/client_revisions.h"
#include "balancer/cluster/cluster_worker.h"
#include "balancer/cluster/stages/cluster_stages.h"
#include "balancer/proxy/call.h"

namespace synod::balancer {

// Everything in it outlives the relay. The call's method is known.
struct ClusterRelayArgs {
  Call& call;
  ClusterWorker& worker;
  ClientRevisions& revisions;
  ClusterStages stages;  // Those of call.backend().
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_RELAY_ARGS_H_
