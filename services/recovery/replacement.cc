#include "services/recovery/replacement.h"

#include <algorithm>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/recovery/work_directory.h"

namespace synod::recovery {
namespace {

constexpr char kCommittedDir[] = "committed-recovery";

bool IsWorkDirectory(const std::string& name) {
  return name.starts_with(WorkDirectory::kNamePrefix);
}

std::vector<std::string> ListIfReadable(const std::string& dir) {
  return storage::Env::Posix()->List(dir).value_or(std::vector<std::string>());
}

// Durably removes `old_entries` from `data_dir`, and then moves `entry` into place.
absl::Status MoveIntoPlace(storage::Env* env, const std::string& data_dir, const char* entry,
                           const std::vector<const char*>& old_entries) {
  for (const char* name : old_entries) {
    if (auto status = RemoveTree(env, absl::StrCat(data_dir, "/", name)); !status.ok())
      return status;
  }
  const std::string committed_dir = absl::StrCat(data_dir, "/", kCommittedDir);
  absl::Status status = env->SyncDir(data_dir);
  if (status.ok()) {
    status =
        env->Rename(absl::StrCat(committed_dir, "/", entry), absl::StrCat(data_dir, "/", entry));
  }
  if (status.ok()) status = env->SyncDir(data_dir);
  if (status.ok()) status = env->SyncDir(committed_dir);
  return status;
}

absl::Status MoveCommittedFiles(storage::Env* env, const std::string& data_dir) {
  const std::string committed_dir = absl::StrCat(data_dir, "/", kCommittedDir);
  const auto pending = env->List(committed_dir);
  if (absl::IsNotFound(pending.status())) return absl::OkStatus();
  if (!pending.ok()) return pending.status();
  // The commit must be durable before anything is deleted.
  absl::Status status = env->SyncDir(data_dir);
  // The old log is removed first and the new log arrives last, so the directory never holds a log
  // together with a state of the other cluster.
  if (status.ok() && std::ranges::count(*pending, "state") > 0) {
    std::vector<const char*> old_entries = {"log", "snapshots"};
    old_entries.insert(old_entries.end(), std::begin(kStateEntries), std::end(kStateEntries));
    status = MoveIntoPlace(env, data_dir, "state", old_entries);
  }
  if (status.ok() && std::ranges::count(*pending, "log") > 0) {
    status = MoveIntoPlace(env, data_dir, "log", {});
  }
  if (status.ok()) status = env->Remove(committed_dir);
  if (status.ok()) status = env->SyncDir(data_dir);
  return status;
}

}  // namespace

absl::Status ReplaceDataDir(storage::Env* env, const std::string& new_dir,
                            const std::string& data_dir) {
  const absl::Status status = env->Rename(new_dir, absl::StrCat(data_dir, "/", kCommittedDir));
  return status.ok() ? MoveCommittedFiles(env, data_dir) : status;
}

absl::Status FinishReplacement(storage::Env* env, const std::string& data_dir) {
  const auto names = env->List(data_dir);
  if (!names.ok()) return names.status();
  for (const std::string& name : *names) {
    if (!IsWorkDirectory(name)) continue;
    if (auto status = RemoveTree(env, absl::StrCat(data_dir, "/", name)); !status.ok())
      return status;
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
