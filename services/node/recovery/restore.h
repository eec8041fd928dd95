// Restores a backup into the data directory for one member of a new cluster.
//
// The operator restores the same backup once for each member, using the flags that the member will
// be started with. The restored state counts as the result of applying the first log slot. No
// member's log contains that slot. A member that joins later or loses its state must therefore
// fetch a snapshot from another member.
//
// The new cluster must not repeat the revisions of any earlier one, including those of an earlier
// restore of the same backup. Its first revision therefore comes from the clock. The members
// restore at different times, so each one records its own revision as its vote for the second slot.
// The first leader proposes one of these votes, as it would after any crash, before it serves.
//
// Thread safety: RestoreDataDir() keeps no shared state. It blocks on disk I/O.
#ifndef SYNOD_SERVICES_NODE_RECOVERY_RESTORE_H_
#define SYNOD_SERVICES_NODE_RECOVERY_RESTORE_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/cluster_uuid.h"
#include "services/node/datadir/data_dir_lock.h"
#include "services/node/recovery/replacement.h"
#include "services/store/etcd_snapshot/bolt_file.h"

namespace synod::recovery {

// Returns the first revision of a cluster that is created at `now` from data at `revision`. It
// grows by 250,000 per second, so it exceeds every revision of an earlier cluster that wrote more
// slowly on average. It is always greater than `revision`.
int64_t DefaultFirstRevision(int64_t revision, absl::Time now);

struct RestoreOptions {
  // The values of the synod-node flags with the same names. An empty string selects synod-node's
  // default.
  std::string name = {};
  std::string data_dir = {};
  std::string initial_cluster = {};
  std::string initial_advertise_peer_urls = {};
  std::string initial_cluster_token = {};

  // Amount to add to the backup's revision, instead of using DefaultFirstRevision(). Must be at
  // least 0 (etcd_snapshot/backup_file.h).
  std::optional<int64_t> bump_revision = {};
  // Takes the place of the backup's revision if it is higher, unless `bump_revision` is 0. Like
  // `now`, it may differ between the members.
  int64_t newest_revision = 0;
  absl::Time now = SystemClock().Wall();

  // Makes the cluster a standby (kv/standby/standby.h). Requires a `bump_revision` of 0.
  bool is_standby = false;

  // Identifies the data in the new cluster's ID. The default is that of SetFingerprint().
  std::optional<uint64_t> fingerprint = {};

  // If nil, the cluster's first leader chooses the UUID. Must be the same for all members.
  ClusterUuid cluster_uuid = {};
};

// Sets the fingerprint to etcd_snapshot::HashRecords(), which reads the whole backup.
absl::Status SetFingerprint(RestoreOptions* options, const etcd_snapshot::BoltFile& backup);

// Restores `backup` and returns the path of the data directory. Invalid options cause the same
// errors as in synod-node. Returns FailedPrecondition if the directory is not empty. After an error
// or a crash, the call can be repeated.
absl::StatusOr<std::string> RestoreDataDir(const etcd_snapshot::BoltFile& backup,
                                           RestoreOptions options);

// Returns FailedPrecondition if `dir` exists and is not empty, or the error from listing it. The
// remnants of an interrupted restore or recovery do not count.
absl::Status CheckDataDirEmpty(const std::string& dir);

// Creates `dir` if necessary, locks it, checks that it is empty, and removes such remnants.
absl::StatusOr<datadir::DataDirLock> LockEmptyDataDir(const std::string& dir);

// Returns InvalidArgument if `output` is the data directory `source_dir` or is inside it.
absl::Status CheckOutsideSource(const std::string& output, const std::string& source_dir);

// For dry runs. Checks that `dir` is empty, and creates a temporary directory in `dir` or in its
// closest existing ancestor. This needs the same volume and permissions as filling `dir`.
absl::StatusOr<std::unique_ptr<WorkDirectory>> CreateTrialDataDir(const std::string& dir);

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_NODE_RECOVERY_RESTORE_H_
