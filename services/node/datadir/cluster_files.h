// These files record which cluster a data directory belongs to:
//
//   log/cluster-uuid    A copy of the cluster UUID, so that a member that loses its state can
//                       still identify its cluster before it connects to a peer.
//   log/peer-urls       The last known peer URLs of the other members, so that a member that loses
//                       its state can find them even if --initial-cluster is out of date.
//   cluster-token       The token that automatic joins must present, unless it is the default.
//   log/cluster-token   A copy of that file.
//   duplicate-cluster   Present if the node stopped because it had accidentally bootstrapped a
//                       second copy of an existing cluster. Holds the error message.
//   removed             Present if the member was removed from its cluster.
//   removed-<time>/     The data of a removed member, in the layout of a data directory.
//   instance-id         The last --instance-id under which the node joined or served as a member.
//
// Thread safety: all functions are stateless. They block on disk I/O.
#ifndef SYNOD_SERVICES_NODE_DATADIR_CLUSTER_FILES_H_
#define SYNOD_SERVICES_NODE_DATADIR_CLUSTER_FILES_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/cluster_uuid.h"
#include "common/log/logger.h"
#include "services/storage/env.h"

namespace synod::datadir {

// Returns whether the entry `name` of a data directory holds the member's log, state or snapshots.
bool IsMemberData(absl::string_view name);

// Reads log/cluster-uuid. Returns the nil UUID if the file is missing, and DataLoss if it is
// corrupt.
absl::StatusOr<ClusterUuid> ReadClusterUuid(storage::Env* env, const std::string& data_dir);

// Writes log/cluster-uuid atomically and durably. Precondition: log/ exists.
absl::Status WriteClusterUuid(storage::Env* env, const std::string& data_dir, ClusterUuid uuid);

// Reads log/peer-urls. Returns no URLs if the file is missing or corrupt.
absl::StatusOr<std::vector<std::string>> ReadPeerUrls(storage::Env* env,
                                                      const std::string& data_dir);

// Writes log/peer-urls atomically and durably, unless it already holds `urls`.
absl::Status RecordPeerUrls(storage::Env* env, const std::string& data_dir,
                            const std::vector<std::string>& urls);

// Reads the cluster-token file or its copy. Returns an empty string if both are missing, and
// otherwise an error if neither is intact.
absl::StatusOr<std::string> ReadClusterToken(storage::Env* env, const std::string& data_dir);

// Writes the cluster-token file and its copy, each atomically and durably, unless they already hold
// `token`. Omits the copy if log/ does not exist.
absl::Status WriteClusterToken(storage::Env* env, const std::string& data_dir,
                               absl::string_view token);

// Rewrites those of the above files that are damaged or missing, and returns their number. `uuid`
// and `peer_urls` are the recorded values, or empty. Each copy of the token restores the other.
absl::StatusOr<int> RepairClusterFiles(storage::Env* env, const std::string& data_dir,
                                       ClusterUuid uuid, const std::vector<std::string>& peer_urls);

// Durably creates the duplicate-cluster file, which prevents the node from restarting with this
// data directory.
absl::Status MarkDuplicateCluster(storage::Env* env, const std::string& data_dir,
                                  absl::string_view message);

// Returns FailedPrecondition, with the recorded message, if the duplicate-cluster file exists.
absl::Status CheckNotDuplicateCluster(storage::Env* env, const std::string& data_dir);

// Durably creates the `removed` file and then moves the member's log, state and snapshots to
// removed-<time>/. Other files are left alone. May be called again to complete an interrupted call.
// Returns FailedPrecondition if the directory is in use or links to the log of another directory.
// Precondition: the member has been removed from its cluster.
absl::Status RetireMember(storage::Env* env, const std::string& data_dir);

// Deletes each removed-<time>/ that was last modified before `cutoff`, and logs each deletion and
// each failure. A running member sets `min_free_bytes`. The data is then also deleted if the volume
// has no room for another copy plus that many bytes, but never if it is of another cluster, because
// it may be the last copy.
void ExpireRemovedData(const std::string& data_dir, absl::Time cutoff,
                       std::optional<uint64_t> min_free_bytes, Logger& logger);

// Returns whether the `removed` file exists.
absl::StatusOr<bool> IsRemoved(storage::Env* env, const std::string& data_dir);

// Returns FailedPrecondition if the `removed` file exists, and the errors of IsRemoved().
absl::Status CheckNotRemoved(storage::Env* env, const std::string& data_dir);

// Durably deletes the `removed` file. Precondition: RetireMember() has succeeded.
absl::Status ClearRemoved(storage::Env* env, const std::string& data_dir);

// Reads the instance-id file. Returns an empty string if the file is missing.
absl::StatusOr<std::string> ReadInstanceId(storage::Env* env, const std::string& data_dir);

// Writes the instance-id file atomically and durably.
absl::Status WriteInstanceId(storage::Env* env, const std::string& data_dir, absl::string_view id);

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_NODE_DATADIR_CLUSTER_FILES_H_
