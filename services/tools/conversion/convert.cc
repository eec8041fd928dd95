#include "services/tools/conversion/convert.h"

#include <algorithm>
#include <array>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/data_dir_lock.h"
#include "services/node/datadir/file_names.h"
#include "services/node/recovery/replacement.h"
#include "services/node/recovery/restore.h"
#include "services/storage/snapshot/state_directories.h"
#include "services/tools/conversion/copy_file.h"
#include "services/tools/conversion/errors.h"
#include "services/tools/conversion/old_log.h"
#include "services/tools/conversion/old_state.h"

namespace synod::conversion {
namespace {

// The files of datadir/cluster_files.h and of a recovery, whose formats have not changed.
constexpr std::array kSmallLogFiles = {"cluster-token", "cluster-uuid", "peer-urls", "recovered"};
constexpr std::array kSmallFiles = {"cluster-token", "duplicate-cluster", "instance-id", "removed",
                                    datadir::kUnusedRestoreFile};

absl::StatusOr<bool> HasEntry(const std::string& dir, const std::string& name) {
  const auto names = storage::Env::Posix()->List(dir);
  if (absl::IsNotFound(names.status())) return false;
  RETURN_IF_ERROR(names.status());
  return std::ranges::count(*names, name) > 0;
}

absl::Status CopyExistingFiles(const std::string& from_dir, const std::string& to_dir,
                               const auto& names) {
  for (const char* name : names) {
    ASSIGN_OR_RETURN(const bool exists, HasEntry(from_dir, name));
    if (exists) RETURN_IF_ERROR(CopyFile(from_dir, to_dir, name));
  }
  return absl::OkStatus();
}

// Returns the directory of the state, unless the member is about to replace it.
absl::StatusOr<std::string> FindSettledState(const std::string& data_dir) {
  std::vector<std::string> dirs;
  for (const char* name : storage::kStateDirs) {
    const std::string dir = absl::StrCat(data_dir, "/", name);
    ASSIGN_OR_RETURN(const bool has_database, HasEntry(dir, "CURRENT"));
    if (has_database) dirs.push_back(dir);
  }
  ASSIGN_OR_RETURN(const bool is_being_replaced, recovery::IsBeingReplaced(data_dir));
  if (dirs.size() != 1 || is_being_replaced)
    return NeedsCleanStopError("this member lacks its state, or was replacing it");

  ASSIGN_OR_RETURN(const bool is_damaged, HasEntry(dirs.front(), "DAMAGED"));
  if (is_damaged) return NeedsCleanStopError("this member's state is damaged");
  return dirs.front();
}

}  // namespace

absl::StatusOr<Report> ConvertDataDir(const std::string& old_dir, const std::string& new_dir) {
  const std::string old_log = datadir::LogDirOf(old_dir);
  ASSIGN_OR_RETURN(const storage::LogIdentity identity, ReadOldIdentity(old_log));
  ASSIGN_OR_RETURN(const auto old_lock,
                   datadir::DataDirLock::Acquire(old_dir, datadir::DataDirLock::Mode::kExisting));
  ASSIGN_OR_RETURN(const std::string old_state, FindSettledState(old_dir));

  RETURN_IF_ERROR(recovery::CheckOutsideSource(new_dir, old_dir));
  ASSIGN_OR_RETURN(const auto new_lock, recovery::LockEmptyDataDir(new_dir));
  ASSIGN_OR_RETURN(const auto work_dir, recovery::WorkDirectory::Create(new_dir));
  const std::string staged_dir = work_dir->path() + "/new";
  const std::string staged_log = datadir::LogDirOf(staged_dir);
  storage::Env* const env = storage::Env::Posix();
  RETURN_IF_ERROR(env->CreateDirs(staged_dir));

  ASSIGN_OR_RETURN(ConvertedState state,
                   ConvertState(old_state, absl::StrCat(staged_dir, "/", storage::kStateDirs[0])));
  ASSIGN_OR_RETURN(const int64_t logged_slots,
                   ConvertLog(old_log, work_dir->path() + "/old-log", staged_log, state));
  state.engine.reset();  // Closes the files before they move.

  RETURN_IF_ERROR(CopyExistingFiles(old_log, staged_log, kSmallLogFiles));
  RETURN_IF_ERROR(env->SyncDir(staged_dir));
  RETURN_IF_ERROR(CopyExistingFiles(old_dir, new_dir, kSmallFiles));
  RETURN_IF_ERROR(recovery::ReplaceDataDir(env, staged_dir, new_dir));
  return Report{identity.cluster, identity.node, state.state.revision, logged_slots};
}

}  // namespace synod::conversion
