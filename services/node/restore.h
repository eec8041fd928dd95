// A data directory for a member of a new cluster that begins with what a backup holds.
//
// The members of the cluster restore the same backup, each its own directory, with the flags that
// they are then started with. The backup stands for the first slot: a member that loses its state
// asks the others for it, since no log has that slot, and one that joins does so, too.
//
// Thread-safety: a free function; blocks.
#ifndef SYNOD_SERVICES_NODE_RESTORE_H_
#define SYNOD_SERVICES_NODE_RESTORE_H_

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "services/backup/bolt_file.h"

namespace synod::node {

struct RestoreOptions {
  // synod-node's flags, "--name=n1": those that say who this member is and where its data lie.
  std::vector<std::string> flags;
  // How far the revision rises above the backup's; at least 1 (backup/backup_file.h).
  int64_t bump_revision = 1;
};

// Says where the directory is. Errors of the flags are those of the node. FailedPrecondition when
// the directory is not empty; after any error of the backup it is empty again.
absl::StatusOr<std::string> RestoreDataDir(const backup::BoltFile& backup,
                                           const RestoreOptions& options);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_RESTORE_H_
