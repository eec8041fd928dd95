#include "services/archive/snapshot_file.h"

#include <utility>

#include "common/base/status_macros.h"
#include "services/archive/envelope.h"

namespace synod::archive {

absl::StatusOr<backup::BoltFile> OpenSnapshotFile(const std::string& path,
                                                  absl::Span<const Identity> identities,
                                                  backup::HashCheck check,
                                                  backup::ReadProgressCallback on_read) {
  ASSIGN_OR_RETURN(const auto file, backup::OpenBackupBytes(path, std::move(on_read)));
  ASSIGN_OR_RETURN(const std::string magic, file.read(0, kEnvelopeMagic.size()));
  if (magic != kEnvelopeMagic) return backup::OpenBackup(file, check);
  ASSIGN_OR_RETURN(const auto contents, OpenEnvelope(kSnapshotEnvelopeName, file.read, identities));
  return backup::OpenBackup({contents.read, contents.bytes}, check);
}

absl::Status VerifyEncryptedSnapshot(const std::string& path,
                                     backup::ReadProgressCallback on_read) {
  ASSIGN_OR_RETURN(const auto file, backup::OpenBackupBytes(path, std::move(on_read)));
  return VerifyEnvelope(kSnapshotEnvelopeName, file.read).status();
}

}  // namespace synod::archive
