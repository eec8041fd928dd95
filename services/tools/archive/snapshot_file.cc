#include "services/tools/archive/snapshot_file.h"

#include <utility>

#include "common/base/status_macros.h"
#include "services/tools/archive/envelope.h"

namespace synod::archive {

absl::StatusOr<etcd_snapshot::BoltFile> OpenSnapshotFile(
    const std::string& path, absl::Span<const Identity> identities, etcd_snapshot::HashCheck check,
    etcd_snapshot::ReadProgressCallback on_read, const etcd_snapshot::Inspection& inspect) {
  ASSIGN_OR_RETURN(const auto file, etcd_snapshot::OpenBackupBytes(path, std::move(on_read)));
  ASSIGN_OR_RETURN(const std::string magic, file.read(0, kEnvelopeMagic.size()));
  if (magic != kEnvelopeMagic) return etcd_snapshot::OpenBackup(file, check, inspect);
  ASSIGN_OR_RETURN(const auto contents, OpenEnvelope(kSnapshotEnvelopeName, file.read, identities));
  return etcd_snapshot::OpenBackup({contents.read, contents.bytes}, check, inspect);
}

absl::Status VerifyEncryptedSnapshot(const std::string& path,
                                     etcd_snapshot::ReadProgressCallback on_read) {
  ASSIGN_OR_RETURN(const auto file, etcd_snapshot::OpenBackupBytes(path, std::move(on_read)));
  return VerifyEnvelope(kSnapshotEnvelopeName, file.read).status();
}

}  // namespace synod::archive
