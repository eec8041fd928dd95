// Starts a node on a directory that `etcdutl snapshot restore` has created, which is how installers
// recover a cluster. Such a directory holds exactly one snapshot, so its import needs no decision
// by an operator. Any other directory of etcd is rejected (etcd_data_dir.h).
//
// Thread safety: keeps no shared state. Blocks on disk I/O.
#ifndef SYNOD_SERVICES_NODE_ETCDUTL_RESTORE_H_
#define SYNOD_SERVICES_NODE_ETCDUTL_RESTORE_H_

#include "absl/status/status.h"
#include "common/log/logger.h"
#include "services/node/config/options.h"

namespace synod::node {

// Returns whether --data-dir is known to hold such a restore, and no store of Synod.
bool HoldsEtcdutlRestore(const NodeOptions& options);

// Imports the restore as `synodctl migrate` would, and moves etcd's files to pre-recovery/. Both
// happen atomically (recovery/replacement.h). Precondition: HoldsEtcdutlRestore(options).
absl::Status ImportEtcdutlRestore(const NodeOptions& options, Logger& logger);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_ETCDUTL_RESTORE_H_
