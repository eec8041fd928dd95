#include "services/store/kv/shard/rollback.h"

#include "absl/strings/str_cat.h"

namespace synod::kv {
namespace {

struct ObservedCounter {
  const char* name;
  int64_t own;
  int64_t observed;  // The counter has had at least this value.
};

std::string FindDecrease(std::initializer_list<ObservedCounter> counters,
                         absl::string_view observer) {
  for (const auto& [name, own, observed] : counters) {
    if (own < observed)
      return absl::StrCat("its ", name, " is ", own, ", but ", observer, " has seen ", observed);
  }
  return "";
}

}  // namespace

const shardpb::Checkpoint& CheckpointOf(const shardpb::ShardState& root, absl::string_view uuid) {
  for (const shardpb::Checkpoint& checkpoint : root.checkpoints()) {
    if (checkpoint.uuid() == uuid) return checkpoint;
  }
  return shardpb::Checkpoint::default_instance();
}

// Clients can raise the revision of a rolled-back shard while the root is unreachable. Only the
// root advances the sequence, so the sequence still reveals the rollback then.
std::string FindShardRollback(const shardpb::ShardState& state, Revision revision,
                              const shardpb::Checkpoint& checkpoint) {
  return FindDecrease({{"revision", revision, checkpoint.revision()},
                       {"shard map version", state.map().version(), checkpoint.map_version()},
                       {"auth version", state.auth_version(), checkpoint.auth_version()},
                       {"checkpoint", state.checkpoint().sequence(), checkpoint.sequence() - 1}},
                      "the root");
}

// The root hands over a range only after the destination has reported a complete copy, and no other
// move of the range can start until the destination has that map or its source has been discarded.
std::string FindMissingRange(const shardpb::ShardState& state, const shardpb::ShardMap& map) {
  const shardpb::Cursor& cursor = state.copy().cursor();
  for (const shardpb::Range& range : map.ranges()) {
    const shardpb::Range* const known = etcd::FindRange(state.map(), range.prefix());
    if (range.owner() != state.name() || etcd::ShardFor(known) == state.name()) continue;
    const bool has_copy = known != nullptr && known == etcd::FindMovingRange(state.map()) &&
                          cursor.has_all_keys() && cursor.revision() >= range.final_revision();
    if (!has_copy)
      return absl::StrCat("it lacks the range that it received at revision ",
                          range.final_revision());
  }
  return "";
}

std::string FindRootRollback(const shardpb::ShardState& state, const shardpb::Shard& shard,
                             const shardpb::Status& status) {
  const shardpb::Checkpoint& own = CheckpointOf(state, shard.uuid());
  const std::string observer = absl::StrCat("shard ", shard.name());
  if (own.sequence() == status.checkpoint().sequence() &&
      own.nonce() != status.checkpoint().nonce())
    return absl::StrCat(observer, " has a checkpoint from another copy of the root");
  return FindDecrease({{"shard map version", state.map().version(), status.map_version()},
                       {"auth version", state.auth_version(), status.auth_version()},
                       {"checkpoint", own.sequence(), status.checkpoint().sequence()}},
                      observer);
}

}  // namespace synod::kv
