// Opens a backup that a command names. It is a snapshot, a directory of snapshots or an archive,
// and is either local or in S3.
//
// The functions are thread-safe and block.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_BACKUP_SOURCE_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_BACKUP_SOURCE_H_

#include <string>

#include "services/store/etcd_snapshot/backup_file.h"
#include "services/tools/archive/restore.h"
#include "services/tools/archive/s3_config.h"
#include "services/tools/ctl/commands/backup_destination.h"
#include "services/tools/ctl/output/progress_meter.h"

namespace synod::ctl {

bool IsS3Url(absl::string_view location);
// Like archive::ResolveS3Config(), but returns InvalidArgument unless `url` can name one object.
absl::StatusOr<archive::S3Config> ResolveS3File(const std::string& url,
                                                const archive::S3Options& options);
// Returns $TMPDIR, or /var/tmp, because /tmp is often in memory.
std::string TemporaryDirectory();

inline constexpr char kSkipHashCheckHelp[] =
    "Skip the integrity hash check (required for a file copied from a data directory)";

// The number of times that an operation reads a snapshot, including the check of its hash.
enum class SnapshotPasses { kReadKeys = 2, kStatus = 2, kRestore = 3 };

struct BackupSource {
  std::string location;
  archive::S3Options s3 = {};
  archive::RestoreOptions options = {};  // An empty `temp_dir` selects TemporaryDirectory().
  bool skip_hash_check = false;

  // Returns the location of the snapshot, which in a directory is the newest one. Returns an empty
  // string for an archive or an empty directory.
  absl::StatusOr<std::string> FindSnapshot() const;

  // Opens a snapshot, after downloading it to an unlinked file if it is in S3. Its reads advance
  // `progress`, which must outlive the result. Errors name the snapshot. Returns DataLoss if it is
  // damaged or has no checksum.
  absl::StatusOr<etcd_snapshot::BoltFile> OpenSnapshot(
      const std::string& snapshot, SnapshotPasses passes, ProgressMeter& progress,
      const etcd_snapshot::Inspection& inspect = {}) const;

  // Writes the target of an archive to `file` as a snapshot, and finishes the file.
  absl::StatusOr<archive::ExportedSnapshot> Export(absl::Span<const archive::Recipient> recipients,
                                                   BackupDestination& file) const;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_BACKUP_SOURCE_H_
