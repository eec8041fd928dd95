// Inspects and imports a backup file, which is an etcd snapshot written by either etcd or Synod.
//
// These functions propagate any error from BoltFile. They return DataLoss if the file contains data
// that neither etcd nor Synod would write. Error messages do not include the file path, so the
// caller should add it.
//
// The functions are thread-safe and perform blocking I/O.
#ifndef SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BACKUP_FILE_H_
#define SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BACKUP_FILE_H_

#include <cstdint>
#include <functional>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "services/storage/engine/engine.h"
#include "services/store/etcd_snapshot/bolt_file.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/model/types.h"

namespace synod::etcd_snapshot {

// How to treat the snapshot's SHA-256 trailer. A copy of a member's database file has no trailer.
enum class HashCheck { kRequired, kSkipped };

// Called after each read from the file, with the number of bytes that the read returned. The file
// is read once to verify the hash and again to process its contents. Must be thread-safe.
using ReadProgressCallback = std::function<void(uint64_t bytes)>;

// A pass over a backup that runs while the hash is being verified, possibly on another thread. It
// may see damaged data, so it must only collect results.
using Inspection = std::function<absl::Status(const BoltFile& backup)>;

// Opens a backup. The file stays open as long as the returned BoltFile exists. Returns
// FailedPrecondition if a required hash is missing, DataLoss if the hash does not match, and
// otherwise any error of `inspect`.
absl::StatusOr<BoltFile> OpenBackup(const std::string& path, HashCheck check,
                                    ReadProgressCallback on_read, const Inspection& inspect = {});

// The two steps of the function above, for callers that decode the file's bytes in between.
struct BackupBytes {
  BoltFile::ReadAtFunction read;
  uint64_t size = 0;
  bool is_thread_safe = false;  // Refers to `read`.
};
absl::StatusOr<BackupBytes> OpenBackupBytes(const std::string& path, ReadProgressCallback on_read);
absl::StatusOr<BoltFile> OpenBackup(const BackupBytes& file, HashCheck check,
                                    const Inspection& inspect = {});

// Returns the CRC-32C of all records.
absl::StatusOr<uint32_t> HashRecords(const BoltFile& backup);

// Visits all versions of all keys in revision order. A deletion has only `key` and `mod_revision`.
// Synod's own backups have one version per key and no deletions. The strings are valid only during
// the visit. Like WalkLeases(), stops at the first error of `visit` and returns it.
absl::Status WalkVersions(const BoltFile& backup,
                          absl::FunctionRef<absl::Status(const kv::KeyValueView&)> visit);

// Visits the leases in the order of their IDs as unsigned numbers.
absl::Status WalkLeases(const BoltFile& backup,
                        absl::FunctionRef<absl::Status(const kv::Lease&)> visit);

// Returns the revision of the last compaction, or 0 if there was none. The store's revision is at
// least the compaction revision, even if all remaining records are older.
absl::StatusOr<kv::Revision> ReadCompactRevision(const BoltFile& backup);

// Returns the UUID of the cluster that wrote the backup, or an empty string if it is not recorded.
absl::StatusOr<std::string> ReadClusterUuid(const BoltFile& backup);
// Likewise for its encoded synod.sharding.v1.ShardMap.
absl::StatusOr<std::string> ReadShardMap(const BoltFile& backup);

// Returns the users and roles.
absl::StatusOr<kv::AuthStore> ReadAuthStore(const BoltFile& backup);

// The information reported by `etcdutl snapshot status`. Unlike etcdutl, Synod does not count the
// records with an empty key that etcdutl writes to bump the revision. GetBackupStatus() uses about
// 16 bytes of memory per key.
struct BackupStatus {
  uint32_t hash = 0;          // See HashRecords().
  kv::Revision revision = 1;  // An empty store is at revision 1.
  int64_t key_count = 0;      // Number of live keys.
  uint64_t size_bytes = 0;
  std::string version;  // Storage version. Empty before etcd 3.6.
};
absl::StatusOr<BackupStatus> GetBackupStatus(const BoltFile& backup);

struct ImportOptions {
  // The amount to add to the backup's revision. Must be at least 0. Clients of the old cluster may
  // have seen revisions newer than the backup, and the new cluster should not reuse them.
  kv::Revision revision_bump = 1;
  Slot applied{};                // The imported state is treated as applied through this log slot.
  std::string configurations{};  // The new cluster's encoded membership history.
  bool is_standby = false;       // See kv/standby/standby.h. Requires a `revision_bump` of 0.
};

// Durably imports the latest state in the backup into `engine`, which must be empty. Alarms are not
// imported because they refer to members of the old cluster.
absl::Status Import(const BoltFile& backup, const ImportOptions& options, storage::Engine* engine);

}  // namespace synod::etcd_snapshot

#endif  // SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BACKUP_FILE_H_
