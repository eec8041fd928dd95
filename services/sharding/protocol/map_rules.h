// The changes of the shard map. Each function edits a map whose version has already been
// incremented. A function that finds its change already made leaves the map as it is. Errors are
// meant for operators, and protos/synod/sharding/v1/admin.proto lists their codes.
//
// Invariants, which hold because only these functions change the ranges and the move in the root:
//   1. At most one range is copying or frozen. It is the range of the running move.
//   2. Every shard that a range or the running move names is in the map.
//
// Thread safety: pure functions.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_MAP_RULES_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_MAP_RULES_H_

#include <string>

#include "absl/status/status.h"
#include "common/etcd/shard_map.h"
#include "services/store/kv/model/types.h"
#include "synod/sharding/v1/admin.pb.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::sharding {

inline constexpr int kMaxMoveRetries = 3;
// Beyond this number, the oldest two spans of unordered revisions are merged.
inline constexpr int kMaxUnorderedSpans = 32;

// Returns `prefix`, which may be binary, as quoted ASCII for an error message.
std::string QuotePrefix(absl::string_view prefix);
absl::Status UnknownShardError(absl::string_view name);

// The operator's requests.

absl::Status CheckShardName(absl::string_view name);
// Adds `shard`, or updates its endpoints if the map has a shard with the same name and UUID.
absl::Status AddShardToMap(const shardpb::Shard& shard, shardpb::ShardMap& map);
// With `discard_data`, the caller must first have bumped the revision if the shard owns a range.
absl::Status RemoveShardFromMap(const shardpb::RemoveShardRequest& request,
                                kv::Revision compact_revision, shardpb::ShardMap& map);
// Records a running move. The coordinator then starts it with StartCopy().
absl::Status RequestMove(const shardpb::MoveRequest& request, kv::Revision compact_revision,
                         shardpb::ShardMap& map);
// Aborts the move of `prefix`, unless the range has already been handed over.
absl::Status RequestAbort(absl::string_view prefix, shardpb::ShardMap& map);

// The steps of the running move.

// Changes the range from STABLE to COPYING. A range of the root is first added to the map.
void StartCopy(shardpb::ShardMap& map);
// Changes the range from COPYING to FROZEN.
void FreezeRange(shardpb::ShardMap& map);
// Changes the range from FROZEN to MOVED and makes the destination its owner, which completes the
// move. `final_revision` is the revision at which the source applied the freeze.
void HandOverRange(kv::Revision final_revision, shardpb::ShardMap& map);

enum class MoveRecovery : uint8_t {
  kThaw,     // Unfreezes the range and continues the copy.
  kRestart,  // Purges the copy and starts another.
  kAbort,
};
// Records a failed attempt. Aborts the move regardless of `recovery` once it has been retried
// kMaxMoveRetries times.
void FailMove(MoveRecovery recovery, const std::string& error, shardpb::ShardMap& map);

// The steps after a move. Precondition: the map has the range.

// Changes the range from MOVED to PURGING.
void StartPurge(absl::string_view prefix, shardpb::ShardMap& map);
// Makes the range STABLE, or removes it from the map if the root owns it.
void FinishPurge(absl::string_view prefix, shardpb::ShardMap& map);

// Records that the revisions from the start of `isolation` through `last_revision` are unordered.
// `uuid` names the shard that has reported the isolation.
void CoverIsolation(absl::string_view uuid, const shardpb::Isolation& isolation,
                    kv::Revision last_revision, shardpb::ShardMap& map);

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_MAP_RULES_H_
