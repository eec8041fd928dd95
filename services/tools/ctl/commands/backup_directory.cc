#include "services/tools/ctl/commands/backup_directory.h"

#include <fnmatch.h>

#include <algorithm>
#include <filesystem>
#include <set>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/strip.h"
#include "common/base/status_macros.h"
#include "services/storage/env.h"
#include "services/tools/ctl/commands/backup_source.h"

namespace synod::ctl {
namespace {

// The names sort by time.
constexpr char kTimeFormat[] = "synod-%E4Y%m%dT%H%M%E3SZ";
constexpr absl::string_view kTimePattern = "synod-########T######.###Z";
constexpr absl::string_view kAnyClusterPattern = "?(-%%%%%%%%)";

// `pattern` is a glob in which # stands for a decimal digit, and % for a hexadecimal one.
bool MatchesBackupName(absl::string_view pattern, const std::string& name) {
  const std::string glob = absl::StrReplaceAll(pattern, {{"#", "[0-9]"}, {"%", "[0-9a-f]"}});
  return fnmatch(glob.c_str(), name.c_str(), FNM_EXTMATCH) == 0;
}

// Uses the end of the UUID, which is random.
std::string ClusterSuffix(ClusterUuid cluster) {
  if (!cluster) return "";
  return absl::StrCat("-", absl::Hex(static_cast<uint32_t>(cluster.low()), absl::kZeroPad8));
}

}  // namespace

absl::StatusOr<BackupDirectory> BackupDirectory::Open(const std::string& path,
                                                      const archive::S3Options& s3) {
  BackupDirectory directory(path);
  if (IsS3Url(path)) {
    ASSIGN_OR_RETURN(directory.bucket_, archive::OpenObjectStore(path, s3));
    return directory;
  }
  storage::Env* const env = storage::Env::Posix();
  RETURN_IF_ERROR(env->CreateDirs(path));
  ASSIGN_OR_RETURN(DirectoryLock lock, DirectoryLock::Acquire(path));
  directory.lock_.emplace(std::move(lock));
  // These are the temporary files of AtomicFileWriter.
  ASSIGN_OR_RETURN(const auto partial_files,
                   directory.List(absl::StrCat(kTimePattern, kAnyClusterPattern, ".db.part")));
  for (const std::string& file : partial_files) RETURN_IF_ERROR(env->Remove(file));
  return directory;
}

absl::StatusOr<std::string> BackupDirectory::SelectNewest(std::vector<std::string> names,
                                                          const std::string& cluster_uuid) {
  const std::string pattern = absl::StrCat(kTimePattern, kAnyClusterPattern, ".db");
  std::ranges::sort(names);
  std::set<std::string> clusters;
  std::string newest;
  for (const std::string& name : names) {
    if (!MatchesBackupName(pattern, name)) continue;
    const std::string cluster(
        absl::StripPrefix(absl::StripSuffix(name, ".db").substr(kTimePattern.size()), "-"));
    if (!cluster_uuid.empty() && (cluster.empty() || !cluster_uuid.ends_with(cluster))) continue;
    clusters.insert(cluster);
    newest = name;
  }
  if (clusters.size() <= 1) return newest;
  return absl::FailedPreconditionError(
      "the directory has snapshots of several clusters; add --cluster-uuid, or name a file such "
      "as " +
      newest);
}

std::string BackupDirectory::PathFor(absl::Time time, ClusterUuid cluster) const {
  return std::filesystem::path(path_) /
         absl::StrCat(absl::FormatTime(kTimeFormat, time, absl::UTCTimeZone()),
                      ClusterSuffix(cluster), ".db");
}

std::string BackupDirectory::StalePath(absl::string_view path) {
  return absl::StrCat(absl::StripSuffix(path, ".db"), ".stale.db");
}

absl::StatusOr<std::vector<std::string>> BackupDirectory::Prune(
    ClusterUuid cluster, size_t keep, const std::string& new_backup) const {
  ASSIGN_OR_RETURN(auto backups, List(absl::StrCat(kTimePattern, ClusterSuffix(cluster), ".db")));
  keep -= std::erase(backups, new_backup);
  backups.resize(backups.size() - std::min(backups.size(), keep));
  for (const std::filesystem::path file : backups) {
    RETURN_IF_ERROR(bucket_ ? bucket_->Delete(file.filename())
                            : storage::Env::Posix()->Remove(file));
  }
  return backups;
}

absl::StatusOr<std::vector<std::string>> BackupDirectory::List(const std::string& pattern) const {
  std::vector<std::string> names;
  if (bucket_) {
    RETURN_IF_ERROR(bucket_->List("synod-", [&](const archive::ObjectInfo& object) {
      names.push_back(object.name);
      return absl::OkStatus();
    }));
    std::ranges::sort(names);
  } else {
    ASSIGN_OR_RETURN(names, storage::Env::Posix()->List(path_));
  }
  std::vector<std::string> paths;
  for (const std::string& name : names) {
    if (!MatchesBackupName(pattern, name)) continue;
    const std::filesystem::path path = std::filesystem::path(path_) / name;
    std::error_code ignored;
    if (bucket_ || is_regular_file(symlink_status(path, ignored))) paths.push_back(path);
  }
  return paths;
}

}  // namespace synod::ctl
