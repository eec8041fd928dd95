#include "services/store/kv/shard/shard_record.h"

#include <utility>

#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

ShardRecord::ShardRecord(shardpb::ShardState state)
    : state_(std::move(state)),
      ownership_{.is_root = IsRoot(&state_),
                 .map_version = state_.map().version(),
                 .acquired_revision = state_.acquired_revision()} {
  for (etcd::ShardSegment& segment : etcd::SplitAtRanges(state_.map(), "", "")) {
    KeyOwnership::Part& part = ownership_.parts.emplace_back();
    part.span = {std::move(segment.lower), std::move(segment.upper)};
    part.access = AccessTo(segment.range, state_.name());
    // A previous owner needs no bound, because a range moves only after its last move is compacted.
    if (part.access == KeyAccess::kNone) {
      part.history_start = kNewest;
    } else if (part.access >= KeyAccess::kOwned) {
      part.history_start = ReadBoundAfter(FinalRevisionOf(state_.map(), segment.range));
    }
  }
}

absl::StatusOr<std::shared_ptr<const ShardRecord>> ShardRecord::Load(
    const storage::EngineReader& reader) {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, reader.Get(storage::Column::kMeta, kShardStateKey, &bytes));
  if (!found) return std::shared_ptr<const ShardRecord>();
  shardpb::ShardState state;
  if (!state.ParseFromString(bytes)) return CorruptRecordError("shard state", kShardStateKey);
  return std::make_shared<const ShardRecord>(std::move(state));
}

KeyAccess AccessTo(const shardpb::Range* range, absl::string_view name) {
  if (range == nullptr) return name == etcd::kRootShard ? KeyAccess::kWritable : KeyAccess::kNone;
  if (range->phase() == shardpb::Range::MOVED && range->other() == name) return KeyAccess::kHistory;
  if (range->phase() == shardpb::Range::DISCARDING || range->owner() != name)
    return KeyAccess::kNone;
  return range->phase() == shardpb::Range::FROZEN ? KeyAccess::kOwned : KeyAccess::kWritable;
}

std::optional<int> FindPurge(const shardpb::ShardState& state, absl::string_view prefix,
                             int64_t phase_version) {
  for (int i = 0; i < state.purges_size(); ++i) {
    if (state.purges(i).prefix() == prefix && state.purges(i).phase_version() == phase_version)
      return i;
  }
  return std::nullopt;
}

}  // namespace synod::kv
