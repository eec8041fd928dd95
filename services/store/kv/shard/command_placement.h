// Combines the placement of a write with its deduplication. The deduplication table is consulted
// first, because it stays in the shard that executed the write.
//
// Thread safety: pure functions.
#ifndef SYNOD_SERVICES_STORE_KV_SHARD_COMMAND_PLACEMENT_H_
#define SYNOD_SERVICES_STORE_KV_SHARD_COMMAND_PLACEMENT_H_

#include "services/store/kv/command/command.h"
#include "services/store/kv/shard/placement.h"

namespace synod::kv {

// Checks a command that is not in the deduplication table. Returns kNone, kWrongShard, kCompacted,
// or kRequestIdTooOld if a previous owner may have executed the command.
Error CheckPlacement(const shardpb::ShardState& state, const Command& command);

// Sets Result::placement if the error requires it. Also turns kFutureRevision into kWrongShard if
// the request is not local, because its request ID may hold a revision of the owner.
void AddPlacement(const shardpb::ShardState& state, const Request& request, Result& result);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SHARD_COMMAND_PLACEMENT_H_
