#include "services/tools/ctl/commands/backup_directory.h"

#include <algorithm>
#include <filesystem>
#include <regex>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/status_macros.h"
#include "services/storage/env.h"

namespace synod::ctl {
namespace {

// The names sort by time.
constexpr char kTimeFormat[] = "synod-%E4Y%m%dT%H%M%E3SZ";
constexpr char kTimePattern[] = R"(synod-\d{8}T\d{6}\.\d{3}Z)";
// Matches the rest of the name of a temporary file of AtomicFileWriter.
constexpr char kPartialFilePattern[] = R"((-[0-9a-f]{8})?\.db\.part)";

// Uses the end of the UUID, which is random.
std::string ClusterSuffix(ClusterUuid cluster) {
  if (!cluster) return "";
  return absl::StrCat("-", absl::Hex(static_cast<uint32_t>(cluster.low()), absl::kZeroPad8));
}

}  // namespace

absl::StatusOr<BackupDirectory> BackupDirectory::Open(const std::string& path) {
  storage::Env* const env = storage::Env::Posix();
  RETURN_IF_ERROR(env->CreateDirs(path));
  ASSIGN_OR_RETURN(DirectoryLock lock, DirectoryLock::Acquire(path));
  BackupDirectory directory(path, std::move(lock));
  ASSIGN_OR_RETURN(const auto partial_files,
                   directory.List(absl::StrCat(kTimePattern, kPartialFilePattern)));
  for (const std::string& file : partial_files) RETURN_IF_ERROR(env->Remove(file));
  return directory;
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
  ASSIGN_OR_RETURN(auto backups,
                   List(absl::StrCat(kTimePattern, ClusterSuffix(cluster), R"(\.db)")));
  keep -= std::erase(backups, new_backup);
  backups.resize(backups.size() - std::min(backups.size(), keep));
  for (const std::string& file : backups) RETURN_IF_ERROR(storage::Env::Posix()->Remove(file));
  return backups;
}

absl::StatusOr<std::vector<std::string>> BackupDirectory::List(const std::string& pattern) const {
  ASSIGN_OR_RETURN(const auto names, storage::Env::Posix()->List(path_));
  const std::regex regex(pattern);
  std::vector<std::string> paths;
  for (const std::string& name : names) {
    if (!std::regex_match(name, regex)) continue;
    const std::filesystem::path path = std::filesystem::path(path_) / name;
    std::error_code ignored;
    if (is_regular_file(symlink_status(path, ignored))) paths.push_back(path);
  }
  return paths;
}

}  // namespace synod::ctl
