#include "services/node/recovery/replacement.h"

#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <system_error>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/copy_file.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/data_dir_lock.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/file_type.h"
#include "services/node/datadir/wal_dir.h"
#include "services/storage/snapshot/state_directories.h"

namespace synod::recovery {
namespace {

namespace fs = std::filesystem;

bool IsWorkDirectory(const std::string& name) {
  return name.starts_with(WorkDirectory::kNamePrefix);
}

// Returns no names if `dir` does not exist or is not a directory.
absl::StatusOr<std::vector<std::string>> ListIfDirectory(const std::string& dir) {
  auto names = storage::Env::Posix()->List(dir);
  if (absl::IsNotFound(names.status()) || absl::IsFailedPrecondition(names.status()))
    return std::vector<std::string>();
  return names;
}

// Durably moves the entry `name` from one directory to another.
absl::Status MoveEntry(storage::Env* env, const std::string& name, const std::string& from_dir,
                       const std::string& to_dir) {
  RETURN_IF_ERROR(env->Rename(absl::StrCat(from_dir, "/", name), absl::StrCat(to_dir, "/", name)));
  RETURN_IF_ERROR(env->SyncDir(to_dir));
  return env->SyncDir(from_dir);
}

absl::StatusOr<bool> HasLinkedLog(const std::string& dir) {
  ASSIGN_OR_RETURN(const fs::file_type type, datadir::FileTypeOf(datadir::LogDirOf(dir)));
  return type == fs::file_type::symlink;
}

std::string StagedLogPath(const std::string& dir) {
  return absl::StrCat(dir, "/log/", datadir::kStagedLogDir);
}

// Copies the log of `new_dir` to the device of the linked log of `data_dir`, and replaces it with
// the same link. The steps after the commit then need no space.
absl::Status StageLog(storage::Env* env, const std::string& new_dir, const std::string& data_dir) {
  const fs::path source = datadir::LogDirOf(new_dir);
  const fs::path staged = StagedLogPath(data_dir);
  RETURN_IF_ERROR(RemoveTree(env, staged));
  RETURN_IF_ERROR(env->CreateDirs(staged));
  ASSIGN_OR_RETURN(const auto names, env->List(source));
  std::error_code error;
  for (const std::string& name : names) {
    error = CopyWholeFile(source / name, staged / name);
    if (error) return IoError(error.value(), "cannot write to " + staged.string());
    ASSIGN_OR_RETURN(const auto file, env->Open(staged / name));
    RETURN_IF_ERROR(file->Sync());
  }
  RETURN_IF_ERROR(env->SyncDir(staged));
  RETURN_IF_ERROR(RemoveTree(env, source));
  const fs::path target = fs::canonical(datadir::LogDirOf(data_dir), error);
  if (!error) fs::create_directory_symlink(target, source, error);
  if (error) return IoError(error.value(), "cannot create " + source.string());
  return env->SyncDir(new_dir);
}

// Moves the files of StageLog() into the linked log directory. May be repeated after a crash.
absl::Status MoveStagedLog(storage::Env* env, const std::string& committed_dir) {
  const std::string log_dir = datadir::LogDirOf(committed_dir);
  const std::string staged = StagedLogPath(committed_dir);
  const auto names = env->List(staged);
  // Either the files have been moved, or the device is not mounted.
  if (absl::IsNotFound(names.status())) return env->Open(log_dir + "/identity").status();
  if (!names.ok()) return names.status();
  for (const std::string& name : *names) RETURN_IF_ERROR(MoveEntry(env, name, staged, log_dir));
  return env->Remove(staged);
}

absl::Status MoveOldFilesAside(storage::Env* env, const std::string& data_dir) {
  ASSIGN_OR_RETURN(const bool is_linked, HasLinkedLog(data_dir));
  if (is_linked) {
    RETURN_IF_ERROR(env->List(StagedLogPath(data_dir)).status());  // The device must be mounted.
    RETURN_IF_ERROR(datadir::MoveLinkedLogAside(env, data_dir, datadir::kPreRecoveryDir));
  }
  ASSIGN_OR_RETURN(const auto names, env->List(data_dir));
  const std::string old_dir = absl::StrCat(data_dir, "/", datadir::kPreRecoveryDir);
  for (const std::string& name : names) {  // The names are sorted, so the log moves first.
    if (!datadir::IsMemberData(name) && name != datadir::kEtcdMemberDir) continue;
    RETURN_IF_ERROR(env->CreateDirs(old_dir));
    RETURN_IF_ERROR(MoveEntry(env, name, data_dir, old_dir));
  }
  return absl::OkStatus();
}

absl::Status MoveCommittedFiles(storage::Env* env, const std::string& data_dir) {
  const std::string committed_dir = absl::StrCat(data_dir, "/", datadir::kCommittedRecoveryDir);
  const auto pending = env->List(committed_dir);
  if (absl::IsNotFound(pending.status())) return absl::OkStatus();
  if (!pending.ok()) return pending.status();
  // The commit must be durable before anything is moved.
  RETURN_IF_ERROR(env->SyncDir(data_dir));
  // Move the old log out first and the new log in last, so that the directory never holds a log
  // together with a state of the other cluster.
  if (std::ranges::count(*pending, storage::kStateDirs[0]) > 0) {
    RETURN_IF_ERROR(MoveOldFilesAside(env, data_dir));
    RETURN_IF_ERROR(MoveEntry(env, storage::kStateDirs[0], committed_dir, data_dir));
  }
  if (std::ranges::count(*pending, datadir::kLogDir) > 0) {
    ASSIGN_OR_RETURN(const bool is_linked, HasLinkedLog(committed_dir));
    if (is_linked) RETURN_IF_ERROR(MoveStagedLog(env, committed_dir));
    RETURN_IF_ERROR(MoveEntry(env, datadir::kLogDir, committed_dir, data_dir));
  }
  // The restore may have failed to remove its lock file.
  RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(committed_dir, "/", datadir::kLockFile)));
  RETURN_IF_ERROR(env->Remove(committed_dir));
  return env->SyncDir(data_dir);
}

}  // namespace

absl::StatusOr<std::unique_ptr<WorkDirectory>> WorkDirectory::Create(const std::string& parent) {
  std::string path = absl::StrCat(parent, "/", kNamePrefix, "XXXXXX");
  if (mkdtemp(path.data()) == nullptr) {
    return IoError(errno, absl::StrCat("cannot create a directory in ", parent));
  }
  return std::unique_ptr<WorkDirectory>(new WorkDirectory(std::move(path)));
}

WorkDirectory::~WorkDirectory() {
  RemoveTree(storage::Env::Posix(), path_).IgnoreError();
}

absl::Status RemoveTree(storage::Env* env, const std::string& path) {
  const absl::Status status = env->Remove(path);
  if (absl::IsNotFound(status)) return absl::OkStatus();
  if (!absl::IsFailedPrecondition(status)) return status;  // The code for a nonempty directory.
  const auto names = env->List(path);
  if (!names.ok()) return names.status();
  for (const std::string& name : *names) {
    RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(path, "/", name)));
  }
  return env->Remove(path);
}

absl::Status CheckReplaceable(const std::string& data_dir) {
  const std::string log_dir = datadir::LogDirOf(data_dir);
  ASSIGN_OR_RETURN(const fs::file_type log_type, datadir::FileTypeOf(log_dir));
  if (log_type == fs::file_type::not_found) return absl::OkStatus();
  if (log_type != fs::file_type::symlink) {
    struct stat root{};
    struct stat log{};
    if (stat(data_dir.c_str(), &root) != 0 || stat(log_dir.c_str(), &log) != 0)
      return IoError(errno, "stat " + log_dir);
    if (log.st_dev == root.st_dev) return absl::OkStatus();
    return absl::FailedPreconditionError(log_dir +
                                         " is a mount point; use `synodctl recover` instead");
  }

  RETURN_IF_ERROR(datadir::ClaimLinkedLog(data_dir));
  const std::string old_log = absl::StrCat(log_dir, "/", datadir::kPreRecoveryDir);
  ASSIGN_OR_RETURN(const fs::file_type old_log_type, datadir::FileTypeOf(old_log));
  if (old_log_type == fs::file_type::not_found) return absl::OkStatus();
  // An error counts as a difference, which keeps the old log.
  std::error_code ignored;
  if (fs::equivalent(old_log, datadir::FindMovedLog(data_dir, datadir::kPreRecoveryDir), ignored))
    return absl::OkStatus();
  return absl::FailedPreconditionError(
      old_log + " holds the log from before an earlier recovery; move or delete it");
}

absl::Status ReplaceDataDir(storage::Env* env, const std::string& new_dir,
                            const std::string& data_dir) {
  RETURN_IF_ERROR(CheckReplaceable(data_dir));
  ASSIGN_OR_RETURN(const bool is_linked, HasLinkedLog(data_dir));
  if (is_linked) {
    if (absl::Status status = StageLog(env, new_dir, data_dir); !status.ok()) {
      RemoveTree(env, StagedLogPath(data_dir)).IgnoreError();
      return status;
    }
    RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(data_dir, "/log/", datadir::kPreRecoveryDir)));
  }
  RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(data_dir, "/", datadir::kPreRecoveryDir)));
  RETURN_IF_ERROR(
      env->Rename(new_dir, absl::StrCat(data_dir, "/", datadir::kCommittedRecoveryDir)));
  const absl::Status status = MoveCommittedFiles(env, data_dir);
  return WithMessage(
      status, absl::StrCat(status.message(), "; the new data is complete, and synod-node moves it ",
                           "into place when it starts"));
}

absl::Status FinishReplacement(storage::Env* env, const std::string& data_dir) {
  ASSIGN_OR_RETURN(const auto names, env->List(data_dir));
  ASSIGN_OR_RETURN(const bool is_linked, HasLinkedLog(data_dir));
  if (is_linked && std::ranges::count(names, datadir::kCommittedRecoveryDir) == 0) {
    RETURN_IF_ERROR(datadir::ClaimLinkedLog(data_dir));
    RETURN_IF_ERROR(RemoveTree(env, StagedLogPath(data_dir)));
  }
  for (const std::string& name : names) {
    if (!IsWorkDirectory(name)) continue;
    RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(data_dir, "/", name)));
  }
  return MoveCommittedFiles(env, data_dir);
}

absl::StatusOr<bool> IsBeingReplaced(const std::string& data_dir) {
  ASSIGN_OR_RETURN(const auto names, ListIfDirectory(data_dir));
  return std::ranges::count(names, datadir::kCommittedRecoveryDir) > 0;
}

absl::StatusOr<bool> HasUnfinishedReplacement(const std::string& data_dir) {
  ASSIGN_OR_RETURN(const auto names, ListIfDirectory(data_dir));
  return std::ranges::count(names, datadir::kCommittedRecoveryDir) > 0 ||
         std::ranges::any_of(names, IsWorkDirectory);
}

}  // namespace synod::recovery
