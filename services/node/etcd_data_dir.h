// Keeps a node from serving an empty store in place of an etcd member's data. Synod cannot open
// etcd's files, and it derives the same cluster ID from the same flags, so clients would not
// notice.
//
// Thread safety: keeps no shared state.
#ifndef SYNOD_SERVICES_NODE_ETCD_DATA_DIR_H_
#define SYNOD_SERVICES_NODE_ETCD_DATA_DIR_H_

#include "absl/status/status.h"
#include "services/node/config/options.h"
#include "services/node/recovery/restore.h"

namespace synod::node {

// The recommended destination of a migration. A subdirectory of etcd's directory is on the same
// volume even if that directory is a mount point.
inline constexpr char kMigrationSubdirectory[] = "synod";

// Returns FailedPrecondition if --data-dir belongs to etcd, or if it is the unused destination of a
// migration: the subdirectory `synod` of etcd's directory, or the default data directory next to
// etcd's default. The message ends with the shell command that migrates the data. Modifies no file.
absl::Status CheckNotEtcdDataDir(const NodeOptions& options);

// Copies the flags that identify the member, so that an import matches the node that will use it.
void SetRestoredMember(const NodeOptions& options, recovery::RestoreOptions& member);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_ETCD_DATA_DIR_H_
