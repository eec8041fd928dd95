// Lets the root serve a Range or RangeStream call that spans shards.
//
// The root first counts the keys, with one call to each shard, and then fetches the pairs one piece
// at a time, as the client reads them. A gRPC message starts with its length, so the shards measure
// a Range response that exceeds one piece before it is sent. While the call waits for a shard, it
// holds neither a thread nor memory that a local read could use.
//
// The bytes of a response do not depend on the shard map, so a balancer can replay the response.
//
// Thread safety: the task must be used only on the call's event loop.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_GATHERER_H_
#define SYNOD_SERVICES_SHARDING_CALLS_GATHERER_H_

#include <memory>

#include "services/api/call/sharded_calls.h"
#include "services/sharding/calls/gather_budgets.h"
#include "services/store/kv/model/types.h"

namespace synod::sharding {

// Returns a task that sends the whole response and ends the call. The pointers must outlive the
// task, and `call` must not have sent anything. `range` is the client's unmodified request, which
// must be sorted by key.
std::unique_ptr<api::ShardedCalls::Task> NewGatherer(api::Call* call, GatherBudgets* budgets,
                                                     kv::RangeRequest range);

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_GATHERER_H_
