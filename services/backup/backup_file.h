// A backup on disk: an etcd snapshot, of etcd or of Synod. What is in it, and how it becomes the
// store of a new cluster.
//
// Errors name no path: callers do. They are those of BoltFile, and DataLoss when what etcd or Synod
// would not have written is in the file.
//
// Thread-safety: free functions; they block.
#ifndef SYNOD_SERVICES_BACKUP_BACKUP_FILE_H_
#define SYNOD_SERVICES_BACKUP_BACKUP_FILE_H_

#include <cstdint>
#include <functional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "services/backup/bolt_file.h"
#include "services/kv/types.h"
#include "services/storage/engine/engine.h"

namespace synod::backup {

// What is made of the SHA-256 that a snapshot ends with. A copy of a member's database has none.
enum class HashCheck { kRequired, kIfPresent, kSkipped };

// Hears how many bytes more were read: each of the file once for the hash, and once for what is
// done with it.
using OnRead = std::function<void(uint64_t bytes)>;

// The file stays open for as long as the result lives. FailedPrecondition when it has no hash and
// must have one; DataLoss when that is wrong.
absl::StatusOr<BoltFile> OpenBackup(const std::string& path, HashCheck check, OnRead on_read);

// The CRC-32C of all records.
absl::StatusOr<uint32_t> HashRecords(const BoltFile& backup);

// What etcdutl says of a snapshot, too, but that it counts a version of no key. Takes some 16 bytes
// of memory for each key.
struct BackupStatus {
  uint32_t hash = 0;          // HashRecords
  kv::Revision revision = 1;  // an empty store's
  int64_t keys = 0;           // live
  uint64_t bytes = 0;
  std::string version;  // of the format; none before 3.6
};
absl::StatusOr<BackupStatus> GetBackupStatus(const BoltFile& backup);

struct ImportOptions {
  // How far the new store's revision is above the backup's: at least 1. Clients of the old cluster
  // may have seen revisions that came after the backup, and must not meet them again.
  kv::Revision revision_bump = 1;
  Slot applied{};
  std::string configurations{};  // kv::StateMachine::configurations
};

// Makes the newest state that the backup has the one of `engine`, which is empty, durably. Alarms
// stay behind: they are the old members'.
absl::Status Import(const BoltFile& backup, const ImportOptions& options, storage::Engine* engine);

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_BACKUP_FILE_H_
