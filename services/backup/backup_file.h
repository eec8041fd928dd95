// Inspects and imports a backup file, which is an etcd snapshot written by either etcd or Synod.
//
// These functions propagate any error from BoltFile. They return DataLoss if the file contains data
// that neither etcd nor Synod would write. Error messages do not include the file path, so the
// caller should add it.
//
// The functions are thread-safe and perform blocking I/O.
#ifndef SYNOD_SERVICES_BACKUP_BACKUP_FILE_H_
#define SYNOD_SERVICES_BACKUP_BACKUP_FILE_H_

#include <cstdint>
#include <functional>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/backup/bolt_file.h"
#include "services/kv/auth/auth_store.h"
#include "services/kv/model/types.h"
#include "services/storage/engine/engine.h"

namespace synod::backup {

// How to treat the snapshot's SHA-256 trailer. A copy of a member's database file has no trailer.
enum class HashCheck { kRequired, kIfPresent, kSkipped };

// Called after each read from the file, with the number of bytes that the read returned. The file
// is read once to verify the hash and again to process its contents.
using ReadProgressCallback = std::function<void(uint64_t bytes)>;

// Opens a backup. The file stays open as long as the returned BoltFile exists. Returns
// FailedPrecondition if a required hash is missing, or DataLoss if the hash does not match.
absl::StatusOr<BoltFile> OpenBackup(const std::string& path, HashCheck check,
                                    ReadProgressCallback on_read);

// Returns the CRC-32C of all records.
absl::StatusOr<uint32_t> HashRecords(const BoltFile& backup);

// A put or a delete in the backup's history. The views are valid only during the visit.
struct KeyChange {
  absl::string_view key;
  absl::string_view value;
  int64_t lease = 0;
  bool is_delete = false;
};
// Visits all changes in revision order.
absl::Status WalkChanges(const BoltFile& backup, absl::FunctionRef<void(const KeyChange&)> visit);

// Returns the revision of the last compaction, or 0 if there was none. The store's revision is at
// least the compaction revision, even if all remaining records are older.
absl::StatusOr<kv::Revision> ReadCompactRevision(const BoltFile& backup);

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
};

// Durably imports the latest state in the backup into `engine`, which must be empty. Alarms are not
// imported because they refer to members of the old cluster.
absl::Status Import(const BoltFile& backup, const ImportOptions& options, storage::Engine* engine);

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_BACKUP_FILE_H_
