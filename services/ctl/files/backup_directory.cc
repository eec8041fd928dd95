#include "services/ctl/files/backup_directory.h"

#include <algorithm>
#include <filesystem>
#include <system_error>

#include "absl/strings/ascii.h"
#include "absl/strings/strip.h"
#include "services/ctl/files/atomic_file_writer.h"
#include "services/storage/env.h"

namespace synod::ctl {
namespace {

// The names sort by time.
std::string BackupName(absl::Time time) {
  return absl::FormatTime("synod-%E4Y%m%dT%H%M%E3SZ.db", time, absl::UTCTimeZone());
}

bool IsBackupName(absl::string_view name) {
  const std::string pattern = BackupName(absl::UnixEpoch());
  return std::ranges::equal(name, pattern, [](char actual, char expected) {
    return absl::ascii_isdigit(expected) ? absl::ascii_isdigit(actual) : actual == expected;
  });
}

}  // namespace

absl::StatusOr<BackupDirectory> BackupDirectory::Open(const std::string& path) {
  storage::Env* const env = storage::Env::Posix();
  if (auto status = env->CreateDirs(path); !status.ok()) return status;
  auto lock = DirectoryLock::Acquire(path);
  if (!lock.ok()) return lock.status();
  BackupDirectory directory(path, *std::move(lock));
  const auto partial_files = directory.List(AtomicFileWriter::kTempSuffix);
  if (!partial_files.ok()) return partial_files.status();
  for (const std::string& file : *partial_files) {
    if (auto status = env->Remove(file); !status.ok()) return status;
  }
  return directory;
}

std::string BackupDirectory::PathFor(absl::Time time) const {
  return std::filesystem::path(path_) / BackupName(time);
}

absl::StatusOr<std::vector<std::string>> BackupDirectory::Prune(
    size_t keep, const std::string& new_backup) const {
  auto backups = List("");
  if (!backups.ok()) return backups;
  std::erase(*backups, new_backup);
  backups->resize(backups->size() - std::min(backups->size(), keep - 1));
  for (const std::string& file : *backups) {
    if (auto status = storage::Env::Posix()->Remove(file); !status.ok()) return status;
  }
  return backups;
}

absl::StatusOr<std::vector<std::string>> BackupDirectory::List(absl::string_view suffix) const {
  const auto names = storage::Env::Posix()->List(path_);
  if (!names.ok()) return names.status();
  std::vector<std::string> paths;
  for (const std::string& name : *names) {
    absl::string_view stem = name;
    if (!absl::ConsumeSuffix(&stem, suffix) || !IsBackupName(stem)) continue;
    const std::filesystem::path path = std::filesystem::path(path_) / name;
    std::error_code ignored;
    if (is_regular_file(symlink_status(path, ignored))) paths.push_back(path);
  }
  return paths;
}

}  // namespace synod::ctl
