// Reads snapshot files that may be encrypted. An encrypted snapshot is an etcd snapshot in an
// envelope. Error messages do not include the path.
//
// The functions are thread-safe and perform blocking I/O.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_SNAPSHOT_FILE_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_SNAPSHOT_FILE_H_

#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "services/tools/archive/keys.h"

namespace synod::archive {

// The name in the envelope of every encrypted snapshot, so that the file can be renamed.
inline constexpr char kSnapshotEnvelopeName[] = "snapshot";

// Like etcd_snapshot::OpenBackup(), but also opens an encrypted snapshot, with the errors in
// envelope.h. Pages are decrypted in memory on demand. The result is not thread-safe.
absl::StatusOr<etcd_snapshot::BoltFile> OpenSnapshotFile(
    const std::string& path, absl::Span<const Identity> identities, etcd_snapshot::HashCheck check,
    etcd_snapshot::ReadProgressCallback on_read, const etcd_snapshot::Inspection& inspect = {});

// Verifies the checksums of an encrypted snapshot, which requires no key.
absl::Status VerifyEncryptedSnapshot(const std::string& path,
                                     etcd_snapshot::ReadProgressCallback on_read);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_SNAPSHOT_FILE_H_
