// The injected bugs (node/bug.h) that alter the calls between shards or propose extra commands.
#ifndef SYNOD_TESTS_SIM_SHARDING_SHARD_BUGS_H_
#define SYNOD_TESTS_SIM_SHARDING_SHARD_BUGS_H_

#include "tests/sim/sharding/shard.h"

namespace synod::sim {

void InjectRequestBugs(const ShardedWorld& world, const Shard& callee, shardpb::Request& request);
void InjectResponseBugs(const ShardedWorld& world, shardpb::Response& response);
// Must be called whenever the root has changed the map.
void InjectTimerBugs(ShardedWorld& world);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_SHARD_BUGS_H_
