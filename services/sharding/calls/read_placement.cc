#include "services/sharding/calls/read_placement.h"

#include <string>

#include "common/base/status_macros.h"
#include "services/api/wire/placement_error.h"

namespace synod::sharding {

absl::StatusOr<PlacedRead> PlaceRead(const kv::ReadView& view, const kv::RangeRequest& range,
                                     std::optional<kv::Revision> replayed_revision) {
  const shardpb::ShardState& state = *view.shard_state();
  const kv::Revision revision = range.revision > 0 ? range.revision : replayed_revision.value_or(0);
  const kv::Placement placement = kv::Locate(state, {range.key, range.range_end}, revision);
  if (placement.is_local()) return PlacedRead{placement.max_revision};
  // This shard may lack the revision only because some of the keys moved here later. Their previous
  // owner can then still serve them.
  const bool crosses_final_revision = placement.kind == kv::Placement::Kind::kCompacted &&
                                      !range.range_end.empty() &&
                                      revision >= view.compact_revision();
  const bool spans_shards =
      placement.kind == kv::Placement::Kind::kSpansShards || crosses_final_revision;
  // Any order other than that of the keys would make the root hold all pairs in memory.
  if (!spans_shards || range.sort_target != kv::SortTarget::kKey)
    return api::PlacementError(placement);
  if (!kv::IsRoot(&state)) return api::RootOnlyError(state);
  return PlacedRead{.must_gather = true};
}

absl::StatusOr<PlacedRead> PlaceRead(const kv::ReadView& view, const kv::TxnRequest& txn,
                                     std::optional<kv::Revision> replayed_revision) {
  const shardpb::ShardState& state = *view.shard_state();
  if (!replayed_revision.has_value()) {
    const kv::Placement placement = kv::Locate(state, txn);
    RETURN_IF_ERROR(api::PlacementError(placement));
    return PlacedRead{placement.max_revision};
  }
  // Require that this shard owned every key at the replayed revision, because only the shard that
  // sent the first part of the response can reproduce it.
  const kv::RequiredAccess access = kv::RequiredAccessFor(txn);
  for (const auto& [type, span] : access.keys) {
    const std::string range_end = span.upper.empty() ? std::string(1, '\0') : span.upper;
    RETURN_IF_ERROR(
        api::PlacementError(kv::Locate(state, {span.lower, range_end}, *replayed_revision)));
  }
  return PlacedRead{*replayed_revision};
}

}  // namespace synod::sharding
