// Routes calls to the shards of a cluster. A call starts in the root's context. The router finds
// the call's key (shard_key.h), chooses the shard of each attempt (shard_route.h), follows
// redirects, and waits while a range is frozen. gRPC Watch streams use watch_multiplexer.h instead.
//
// A routing mistake costs only a redirect. Nodes decide which keys they serve, and
// CallStateMachine decides whether a write may leave its shard.
//
// Deterministic and not thread-safe. The proxy and the simulator both run this code.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_SHARD_STAGE_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_SHARD_STAGE_H_

#include <memory>

#include "absl/strings/string_view.h"
#include "balancer/failover/call_state_machine.h"
#include "balancer/cluster/stages/cluster_stage.h"

namespace synod::balancer {

// Returns the name of the shard that `context` serves. An unsharded cluster is its own root.
absl::string_view ShardName(const CallContext& context);
// Returns the context of the named shard in the same cluster as `context`, or null if there is
// none.
CallContext* FindShardContext(const CallContext& context, absl::string_view name);

// Implements CallStateMachine::MakeShardSelector(). The functions below require that their calls
// use this implementation.
std::unique_ptr<ShardSelector> MakeShardRouter(CallStateMachine* call);

// Starts a client's call in the shard that serves it, which may require waiting for the start of
// the request. May end the call before returning. Preconditions: the method is known, the call is
// in the root's context, and there is a shard map.
void StartInShard(CallStateMachine& call);
// Like StartInShard(), but for a shard that the client has chosen. Fails the call if the shard is
// unknown. Needs no map, so that a call for another shard is never served by the root.
void StartInNamedShard(CallStateMachine& call, absl::string_view name);

// Keeps a call whose response has begun in its shard until that shard redirects it.
void StayInShard(CallStateMachine& call);

// Routes `call`, which has not started yet, by the key and the redirects of `original`.
void InheritShardRoute(CallStateMachine& call, const CallStateMachine& original);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_SHARD_STAGE_H_
