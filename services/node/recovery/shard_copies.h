// Chooses, for every key, the shard whose copy a recovery keeps.
//
// The data directories may have stopped at different versions of the shard map, so each is judged
// by its own map. A shard has a complete copy of a range if it is the owner, the previous owner
// before its purge, or a destination that has imported all keys. A range's revisions increase
// across moves, so the best copy is the one that is current at the highest revision.
//
// Thread safety: pure function.
#ifndef SYNOD_SERVICES_NODE_RECOVERY_SHARD_COPIES_H_
#define SYNOD_SERVICES_NODE_RECOVERY_SHARD_COPIES_H_

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "services/store/kv/shard/placement.h"

namespace synod::recovery {

struct ShardDirectory {
  std::string path;
  std::string uuid;                          // Empty if the member has not recorded it.
  std::optional<shardpb::ShardState> state;  // Unset if the member has never been sharded.
  kv::Revision revision = 0;
  Slot last_slot = {};
};

struct ShardCopies {
  struct Part {
    kv::Span keys;
    size_t directory = 0;
  };

  std::vector<Part> parts;  // In key order.
  // The directory that supplies the leases, users and roles. It is the root's, unless that is lost.
  size_t root = 0;
  std::vector<std::string> warnings;
};

// In `lost_shards`, stands for every shard without a directory, and suppresses their warnings.
inline constexpr char kAllOtherShards[] = "*";

// If a shard has several directories, uses the one with the highest slot. The shards in
// `lost_shards` need no directory, and their ranges need no copy. Returns FailedPrecondition if a
// directory belongs to another cluster, or if any other shard or range is missing.
// Precondition: `directories` is not empty.
absl::StatusOr<ShardCopies> ChooseShardCopies(const std::vector<ShardDirectory>& directories,
                                              const std::vector<std::string>& lost_shards);

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_NODE_RECOVERY_SHARD_COPIES_H_
