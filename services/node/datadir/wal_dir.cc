#include "services/node/datadir/wal_dir.h"

#include <algorithm>
#include <climits>
#include <filesystem>
#include <system_error>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/file_names.h"
#include "services/storage/durable_file.h"
#include "services/storage/env.h"

namespace synod::datadir {
namespace {

absl::Status WalDirError(const std::string& wal_dir, absl::string_view problem) {
  return absl::FailedPreconditionError(absl::StrCat("--wal-dir ", wal_dir, ": ", problem));
}

// Also matches the temporary files from which these files are renamed.
bool IsLogFile(absl::string_view name) {
  for (const char* prefix :
       {"identity", "manifest-", "segment-", "cluster-uuid", "cluster-token", "peer-urls"}) {
    if (absl::StartsWith(name, prefix)) return true;
  }
  return false;
}

absl::Status CheckWalDirIsUnused(const std::string& wal_dir, const std::string& link) {
  const auto names = storage::Env::Posix()->List(wal_dir);
  if (!names.ok()) return WalDirError(wal_dir, names.status().message());
  for (const std::string& name : *names) {
    if (absl::EndsWith(name, ".wal")) {
      return WalDirError(
          wal_dir,
          "contains the log of an etcd member; pass it to 'synodctl migrate "
          "--wal-dir' (see docs/operating/migrate.md), and use another directory here");
    }
    if (IsLogFile(name) || name == kStagedLogDir) {
      return WalDirError(
          wal_dir, absl::StrCat("contains a log, but ", link,
                                " does not link to it; empty the directory to start a new member, "
                                "or create the link if the log belongs to this data directory"));
    }
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status LinkWalDir(const std::string& data_dir, const std::string& wal_dir) {
  namespace fs = std::filesystem;
  const std::string link = LogDirOf(data_dir);
  std::error_code error;
  if (fs::equivalent(link, wal_dir, error)) return absl::OkStatus();
  if (fs::exists(fs::symlink_status(link, error))) {
    return WalDirError(wal_dir,
                       absl::StrCat("is not the target of the symbolic link ", link,
                                    "; to move the log, move its files to the new directory and "
                                    "replace ",
                                    link, " with a symbolic link to that directory"));
  }
  storage::Env* const env = storage::Env::Posix();
  if (auto status = env->CreateDirs(wal_dir); !status.ok()) {
    return WalDirError(wal_dir, status.message());
  }
  if (fs::equivalent(link, wal_dir, error)) return absl::OkStatus();  // --wal-dir=<data-dir>/log
  RETURN_IF_ERROR(CheckWalDirIsUnused(wal_dir, link));
  RETURN_IF_ERROR(env->CreateDirs(data_dir));
  if (fs::equivalent(data_dir, wal_dir, error)) {
    return WalDirError(wal_dir, "is the data directory; use another directory or remove the flag");
  }
  const fs::path target = fs::absolute(wal_dir, error);
  if (!error) fs::create_directory_symlink(target, link, error);
  if (error)
    return WalDirError(wal_dir, absl::StrCat("cannot create ", link, ": ", error.message()));
  return env->SyncDir(data_dir);
}

absl::Status ClaimLinkedLog(const std::string& data_dir) {
  namespace fs = std::filesystem;
  const std::string link = LogDirOf(data_dir);
  std::error_code error;
  if (!fs::is_symlink(link, error)) return absl::OkStatus();
  storage::Env* const env = storage::Env::Posix();
  if (const auto file = env->Open(link + "/owner"); file.ok()) {
    // An unreadable file is replaced, like one whose damaged contents name no directory.
    const fs::path owner = (*file)->ReadAt(0, PATH_MAX).value_or("");
    if (fs::equivalent(owner, data_dir, error)) return absl::OkStatus();
    // While --force-new-cluster moves the owner's files, its link is in kCommittedRecoveryDir.
    if (!owner.empty() && (fs::equivalent(owner / kLogDir, link, error) ||
                           fs::equivalent(owner / kCommittedRecoveryDir / kLogDir, link, error))) {
      return absl::FailedPreconditionError(
          absl::StrCat(link, " links to the log of the data directory ", owner.string(),
                       "; use that directory, or delete the link ", owner.string(),
                       "/log if this copy replaces it"));
    }
  } else if (!absl::IsNotFound(file.status())) {
    return file.status();
  }
  const fs::path path = fs::canonical(data_dir, error);
  if (error) return absl::ErrnoToStatus(error.value(), data_dir);
  return storage::WriteDurably(env, link, "owner", path.string());
}

absl::Status MoveLinkedLogAside(storage::Env* env, const std::string& data_dir,
                                const std::string& name) {
  namespace fs = std::filesystem;
  const std::string link = LogDirOf(data_dir);
  std::error_code error;
  if (!fs::is_symlink(link, error)) return absl::OkStatus();
  RETURN_IF_ERROR(ClaimLinkedLog(data_dir));
  const fs::path target = fs::canonical(link, error) / name;
  if (error) return absl::ErrnoToStatus(error.value(), link);
  const fs::path new_link = fs::path(data_dir) / name / kLogDir;
  RETURN_IF_ERROR(env->CreateDirs(target));
  RETURN_IF_ERROR(env->CreateDirs(new_link.parent_path()));
  if (!fs::equivalent(new_link, target, error))
    fs::create_directory_symlink(target, new_link, error);
  if (error) return absl::ErrnoToStatus(error.value(), new_link.string());
  RETURN_IF_ERROR(env->SyncDir(new_link.parent_path()));
  ASSIGN_OR_RETURN(const auto files, env->List(link));
  for (const std::string& file : files) {
    if (!IsLogFile(file)) continue;
    RETURN_IF_ERROR(env->Rename(absl::StrCat(link, "/", file), target / file));
  }
  RETURN_IF_ERROR(env->SyncDir(target));
  RETURN_IF_ERROR(env->SyncDir(link));
  RETURN_IF_ERROR(env->Remove(link));
  return env->SyncDir(data_dir);
}

std::string FindMovedLog(const std::string& data_dir, const std::string& name) {
  namespace fs = std::filesystem;
  std::error_code error;
  const fs::path holder = fs::path(data_dir) / name;
  const fs::path log = fs::read_symlink(holder / kLogDir, error);
  if (!log.is_absolute() || log.filename() != name || fs::is_symlink(holder, error)) return "";
  if (const auto file = storage::Env::Posix()->Open(log.parent_path() / "owner"); file.ok()) {
    const fs::path owner = (*file)->ReadAt(0, PATH_MAX).value_or("");
    if (!fs::equivalent(owner, data_dir, error) &&
        fs::equivalent(owner / name / kLogDir, log, error)) {
      return "";
    }
  }
  return log;
}

absl::StatusOr<storage::VolumeSpace> MeasureVolumes(const std::string& data_dir) {
  ASSIGN_OR_RETURN(const auto data, storage::MeasureVolume(data_dir));
  ASSIGN_OR_RETURN(const auto log, storage::MeasureVolume(LogDirOf(data_dir)));
  return storage::VolumeSpace{std::min(data.total_bytes, log.total_bytes),
                              std::min(data.free_bytes, log.free_bytes)};
}

}  // namespace synod::datadir
