// Turns a survivor into the data directory of a new one-member cluster. This is the second half of
// both `synodctl recover --data-dir` and `synod-node --force-new-cluster`.
//
// The survivor's store is saved as a snapshot and restored (restore.h). As after any restore, the
// revision is bumped, and the cluster has a new ID and a new UUID. The UUID is chosen here and
// recorded in the directory, so that the node ignores its --initial-cluster flags from the start.
//
// Thread safety: stateless. The functions block on disk I/O.
#ifndef SYNOD_SERVICES_NODE_RECOVERY_NEW_CLUSTER_H_
#define SYNOD_SERVICES_NODE_RECOVERY_NEW_CLUSTER_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "common/base/cluster_uuid.h"
#include "services/node/recovery/restore.h"
#include "services/node/recovery/survivor.h"

namespace synod::recovery {

struct NewMember {
  std::string data_dir;  // Must exist, and the caller must hold its lock.
  std::string name;
  std::string peer_urls;                      // Comma-separated.
  std::optional<int64_t> bump_revision = {};  // See RestoreOptions.
};

struct NewCluster {
  ClusterUuid uuid;
  int64_t revision = 0;
};

// Replaces the contents of `member.data_dir` atomically (replacement.h).
// The directory may be the survivor's own. Needs temporary space in it for two copies of the data.
// Returns the errors of Survivor::WriteSnapshot() and RestoreDataDir().
absl::StatusOr<NewCluster> CreateNewCluster(std::unique_ptr<Survivor> survivor,
                                            const NewMember& member);

// Returns the path of the empty file that CreateNewCluster() creates along with the new log. While
// the file exists, --force-new-cluster has no effect.
std::string RecoveredMarkerPath(const std::string& data_dir);

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_NODE_RECOVERY_NEW_CLUSTER_H_
