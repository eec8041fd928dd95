#include "services/recovery/replacement.h"

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/datadir/cluster_files.h"

namespace synod::recovery {
namespace {

constexpr char kCommittedDir[] = "committed-recovery";

bool IsWorkDirectory(const std::string& name) {
  return name.starts_with(WorkDirectory::kNamePrefix);
}

std::vector<std::string> ListIfReadable(const std::string& dir) {
  return storage::Env::Posix()->List(dir).value_or(std::vector<std::string>());
}

// Durably moves the entry `name` from one directory to another.
absl::Status MoveEntry(storage::Env* env, const std::string& name, const std::string& from_dir,
                       const std::string& to_dir) {
  RETURN_IF_ERROR(env->Rename(absl::StrCat(from_dir, "/", name), absl::StrCat(to_dir, "/", name)));
  RETURN_IF_ERROR(env->SyncDir(to_dir));
  return env->SyncDir(from_dir);
}

absl::Status MoveOldFilesAside(storage::Env* env, const std::string& data_dir) {
  ASSIGN_OR_RETURN(const auto names, env->List(data_dir));
  const std::string old_dir = absl::StrCat(data_dir, "/", datadir::kPreRecoveryDir);
  for (const std::string& name : names) {  // The names are sorted, so the log moves first.
    if (!datadir::IsMemberData(name)) continue;
    RETURN_IF_ERROR(env->CreateDirs(old_dir));
    RETURN_IF_ERROR(MoveEntry(env, name, data_dir, old_dir));
  }
  return absl::OkStatus();
}

absl::Status MoveCommittedFiles(storage::Env* env, const std::string& data_dir) {
  const std::string committed_dir = absl::StrCat(data_dir, "/", kCommittedDir);
  const auto pending = env->List(committed_dir);
  if (absl::IsNotFound(pending.status())) return absl::OkStatus();
  if (!pending.ok()) return pending.status();
  // The commit must be durable before anything is moved.
  RETURN_IF_ERROR(env->SyncDir(data_dir));
  // Move the old log out first and the new log in last, so that the directory never holds a log
  // together with a state of the other cluster.
  if (std::ranges::count(*pending, "state") > 0) {
    RETURN_IF_ERROR(MoveOldFilesAside(env, data_dir));
    RETURN_IF_ERROR(MoveEntry(env, "state", committed_dir, data_dir));
  }
  if (std::ranges::count(*pending, "log") > 0) {
    RETURN_IF_ERROR(MoveEntry(env, "log", committed_dir, data_dir));
  }
  RETURN_IF_ERROR(env->Remove(committed_dir));
  return env->SyncDir(data_dir);
}

}  // namespace

absl::StatusOr<std::unique_ptr<WorkDirectory>> WorkDirectory::Create(const std::string& parent) {
  std::string path = absl::StrCat(parent, "/", kNamePrefix, "XXXXXX");
  if (mkdtemp(path.data()) == nullptr) {
    return absl::ErrnoToStatus(errno, absl::StrCat("cannot create a directory in ", parent));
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
  if (!names.ok()) return status;
  for (const std::string& name : *names) {
    RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(path, "/", name)));
  }
  return env->Remove(path);
}

absl::Status ReplaceDataDir(storage::Env* env, const std::string& new_dir,
                            const std::string& data_dir) {
  RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(data_dir, "/", datadir::kPreRecoveryDir)));
  RETURN_IF_ERROR(env->Rename(new_dir, absl::StrCat(data_dir, "/", kCommittedDir)));
  return MoveCommittedFiles(env, data_dir);
}

absl::Status FinishReplacement(storage::Env* env, const std::string& data_dir) {
  ASSIGN_OR_RETURN(const auto names, env->List(data_dir));
  for (const std::string& name : names) {
    if (!IsWorkDirectory(name)) continue;
    RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(data_dir, "/", name)));
  }
  return MoveCommittedFiles(env, data_dir);
}

bool IsBeingReplaced(const std::string& data_dir) {
  return std::ranges::count(ListIfReadable(data_dir), kCommittedDir) > 0;
}

bool HasUnfinishedReplacement(const std::string& data_dir) {
  return IsBeingReplaced(data_dir) ||
         std::ranges::any_of(ListIfReadable(data_dir), IsWorkDirectory);
}

}  // namespace synod::recovery
