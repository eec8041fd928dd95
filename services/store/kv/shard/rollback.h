// Detects that a shard or the root has lost state that the other has seen, which happens if an
// operator puts back old data directories. See "Contradictions" in
// docs/internals/sharding-protocol.md.
//
// Each Find function returns the evidence for an operator, or an empty string if there is none. Its
// `state` must be linearizable, because the state of a lagging member looks rolled back too.
//
// Thread safety: pure functions.
#ifndef SYNOD_SERVICES_STORE_KV_SHARD_ROLLBACK_H_
#define SYNOD_SERVICES_STORE_KV_SHARD_ROLLBACK_H_

#include <string>

#include "common/etcd/shard_map.h"
#include "services/store/kv/model/types.h"
#include "synod/sharding/v1/shard.pb.h"

namespace synod::kv {

// Returns the root's checkpoint of a shard, which has sequence 0 if there is none yet.
const shardpb::Checkpoint& CheckpointOf(const shardpb::ShardState& root, absl::string_view uuid);

inline bool IsSameCheckpoint(const shardpb::Checkpoint& a, const shardpb::Checkpoint& b) {
  return a.sequence() == b.sequence() && a.nonce() == b.nonce();
}

// Compares a shard, which is at `revision`, with the checkpoint that the root has sent.
std::string FindShardRollback(const shardpb::ShardState& state, Revision revision,
                              const shardpb::Checkpoint& checkpoint);

// Looks for a range that `map` hands to the shard although the shard has not imported it.
std::string FindMissingRange(const shardpb::ShardState& state, const shardpb::ShardMap& map);

// Compares the root with the status that `shard` reported before `state` was read.
std::string FindRootRollback(const shardpb::ShardState& state, const shardpb::Shard& shard,
                             const shardpb::Status& status);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SHARD_ROLLBACK_H_
