#include "services/ctl/commands/backup_directory.h"

#include <algorithm>
#include <filesystem>
#include <regex>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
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
  if (auto status = env->CreateDirs(path); !status.ok()) return status;
  auto lock = DirectoryLock::Acquire(path);
  if (!lock.ok()) return lock.status();
  BackupDirectory directory(path, *std::move(lock));
  const auto partial_files = directory.List(absl::StrCat(kTimePattern, kPartialFilePattern));
  if (!partial_files.ok()) return partial_files.status();
  for (const std::string& file : *partial_files) {
    if (auto status = env->Remove(file); !status.ok()) return status;
  }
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
  auto backups = List(absl::StrCat(kTimePattern, ClusterSuffix(cluster), R"(\.db)"));
  if (!backups.ok()) return backups;
  keep -= std::erase(*backups, new_backup);
  backups->resize(backups->size() - std::min(backups->size(), keep));
  for (const std::string& file : *backups) {
    if (auto status = storage::Env::Posix()->Remove(file); !status.ok()) return status;
  }
  return backups;
}

absl::StatusOr<std::vector<std::string>> BackupDirectory::List(const std::string& pattern) const {
  const auto names = storage::Env::Posix()->List(path_);
  if (!names.ok()) return names.status();
  const std::regex regex(pattern);
  std::vector<std::string> paths;
  for (const std::string& name : *names) {
    if (!std::regex_match(name, regex)) continue;
    const std::filesystem::path path = std::filesystem::path(path_) / name;
    std::error_code ignored;
    if (is_regular_file(symlink_status(path, ignored))) paths.push_back(path);
  }
  return paths;
}

}  // namespace synod::ctl
