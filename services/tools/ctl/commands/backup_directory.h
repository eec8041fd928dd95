// A directory of timestamped backups, named like synod-20260102T030405.678Z-1a2b3c4d.db. The last
// part is the end of the cluster UUID. Only backups of the same cluster replace each other, so that
// an empty cluster that was created by accident cannot displace the backups of a lost one. Files
// with other names are never touched. It may be an S3 prefix. A local directory is locked for the
// lifetime of the object.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_BACKUP_DIRECTORY_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_BACKUP_DIRECTORY_H_

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/cluster_uuid.h"
#include "common/process/directory_lock.h"
#include "services/tools/archive/object_store.h"

namespace synod::ctl {

class BackupDirectory {
 public:
  // Creates the directory if necessary, locks it, and removes the partial files of interrupted
  // backups. Returns FailedPrecondition if another backup is using the directory.
  static absl::StatusOr<BackupDirectory> Open(const std::string& path,
                                              const archive::S3Options& s3 = {});

  // Returns the newest of the `names` that are backups, or an empty string. Returns
  // FailedPrecondition if they are of several clusters and `cluster_uuid` is empty.
  static absl::StatusOr<std::string> SelectNewest(std::vector<std::string> names,
                                                  const std::string& cluster_uuid);

  // Returns the path for a backup that starts at `time`. `cluster` is nil if the server is etcd.
  std::string PathFor(absl::Time time, ClusterUuid cluster) const;

  // Returns the variant of such a path for a backup that was taken without a quorum. Prune()
  // neither counts nor deletes these files.
  static std::string StalePath(absl::string_view path);

  // Deletes the oldest backups of `cluster` until `keep` remain, and returns their paths. Always
  // keeps `new_backup` unless it is empty, even if the clock has been set back. Precondition:
  // `keep` is at least 1.
  absl::StatusOr<std::vector<std::string>> Prune(ClusterUuid cluster, size_t keep,
                                                 const std::string& new_backup) const;

 private:
  explicit BackupDirectory(std::string path) : path_(std::move(path)) {}
  // Returns the paths of the regular files whose names match `pattern`, oldest first.
  absl::StatusOr<std::vector<std::string>> List(const std::string& pattern) const;

  std::string path_;
  // Exactly one of these two is set.
  std::optional<DirectoryLock> lock_;
  std::unique_ptr<archive::ObjectStore> bucket_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_BACKUP_DIRECTORY_H_
