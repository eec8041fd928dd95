// Implements --force-new-cluster, which replaces the data directory with that of a new one-member
// cluster that has the same data (recovery/new_cluster.h).
//
// The flag may be left in a unit file or manifest by mistake, so it takes effect only once. A
// marker in the new log disables it until the node has been started without the flag.
//
// Thread safety: stateless. Blocks on disk and network I/O.
#ifndef SYNOD_SERVICES_NODE_FORCE_NEW_CLUSTER_H_
#define SYNOD_SERVICES_NODE_FORCE_NEW_CLUSTER_H_

#include <functional>

#include "absl/status/status.h"
#include "common/log/logger.h"
#include "services/node/config/options.h"

namespace synod::node {

// Recovers the data directory if the flag is set and the marker does not exist. Must be called on
// every start, before anything else reads the directory, because it also completes or cleans up an
// interrupted recovery.
//
// Returns FailedPrecondition if the directory is in use, holds no data or belongs to a sharded
// cluster, or if another voter of the old cluster accepts a connection. Returns Cancelled on
// shutdown. For other errors, see Survivor::Open(). After any error or crash, the next start finds
// either the old or the new cluster.
absl::Status RecoverDataDirIfForced(const NodeOptions& options,
                                    const std::function<bool()>& stop_requested, Logger* logger);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_FORCE_NEW_CLUSTER_H_
