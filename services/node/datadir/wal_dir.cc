#include "services/node/datadir/wal_dir.h"

#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <filesystem>
#include <system_error>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/device_retry.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/file_type.h"
#include "services/storage/durable_file.h"
#include "services/storage/env.h"

namespace synod::datadir {
namespace {

absl::Status WalDirError(const std::string& wal_dir, absl::string_view problem) {
  return absl::FailedPreconditionError(absl::StrCat("--wal-dir ", wal_dir, ": ", problem));
}

// Returns false if either path is absent or inaccessible to this user.
absl::StatusOr<bool> IsSameFile(const std::string& first, const std::string& second) {
  struct stat first_info{};
  struct stat second_info{};
  if (stat(first.c_str(), &first_info) == 0 && stat(second.c_str(), &second_info) == 0)
    return first_info.st_dev == second_info.st_dev && first_info.st_ino == second_info.st_ino;
  const int error = errno;
  const IoErrorClass error_class = ClassifyErrno(error);
  if (error_class != IoErrorClass::kDevice && error_class != IoErrorClass::kResources) return false;
  return IoError(error, absl::StrCat("compare ", first, " with ", second));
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
  ASSIGN_OR_RETURN(const fs::file_type link_type, FileTypeOf(link));
  if (link_type != fs::file_type::not_found) {
    RETURN_IF_ERROR(PathExists(wal_dir).status());
    ASSIGN_OR_RETURN(const bool is_linked, IsSameFile(link, wal_dir));
    if (is_linked) return absl::OkStatus();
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
  ASSIGN_OR_RETURN(const bool is_default_dir, IsSameFile(link, wal_dir));
  if (is_default_dir) return absl::OkStatus();  // --wal-dir=<data-dir>/log
  RETURN_IF_ERROR(CheckWalDirIsUnused(wal_dir, link));
  RETURN_IF_ERROR(env->CreateDirs(data_dir));
  ASSIGN_OR_RETURN(const bool is_data_dir, IsSameFile(data_dir, wal_dir));
  if (is_data_dir) {
    return WalDirError(wal_dir, "is the data directory; use another directory or remove the flag");
  }
  std::error_code error;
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
  ASSIGN_OR_RETURN(const fs::file_type link_type, FileTypeOf(link));
  if (link_type != fs::file_type::symlink) return absl::OkStatus();
  storage::Env* const env = storage::Env::Posix();
  if (const auto file = env->Open(link + "/owner"); file.ok()) {
    // A file that stays unreadable is replaced, like one whose damaged contents name no directory.
    const absl::StatusOr<std::string> contents = RetryDeviceErrors(
        kDeviceRetryPeriod, [] { return false; }, [&] { return (*file)->ReadAt(0, PATH_MAX); });
    if (IsShortage(contents.status()) || absl::IsPermissionDenied(contents.status()))
      return contents.status();
    const fs::path owner = contents.value_or("");
    ASSIGN_OR_RETURN(const bool is_owner, IsSameFile(owner, data_dir));
    if (is_owner) return absl::OkStatus();
    ASSIGN_OR_RETURN(const bool owner_has_link, IsSameFile(owner / kLogDir, link));
    // While --force-new-cluster moves the owner's files, its link is in kCommittedRecoveryDir.
    ASSIGN_OR_RETURN(const bool owner_is_recovering,
                     IsSameFile(owner / kCommittedRecoveryDir / kLogDir, link));
    if (!owner.empty() && (owner_has_link || owner_is_recovering)) {
      return absl::FailedPreconditionError(
          absl::StrCat(link, " links to the log of the data directory ", owner.string(),
                       "; use that directory, or delete the link ", owner.string(),
                       "/log if this copy replaces it"));
    }
  } else if (!absl::IsNotFound(file.status())) {
    return file.status();
  }
  const fs::path path = fs::canonical(data_dir, error);
  if (error) return IoError(error.value(), data_dir);
  return storage::WriteDurably(env, link, "owner", path.string());
}

absl::Status MoveLinkedLogAside(storage::Env* env, const std::string& data_dir,
                                const std::string& name) {
  namespace fs = std::filesystem;
  const std::string link = LogDirOf(data_dir);
  std::error_code error;
  ASSIGN_OR_RETURN(const fs::file_type link_type, FileTypeOf(link));
  if (link_type != fs::file_type::symlink) return absl::OkStatus();
  RETURN_IF_ERROR(ClaimLinkedLog(data_dir));
  const fs::path target = fs::canonical(link, error) / name;
  if (error) return IoError(error.value(), link);
  const fs::path new_link = fs::path(data_dir) / name / kLogDir;
  RETURN_IF_ERROR(env->CreateDirs(target));
  RETURN_IF_ERROR(env->CreateDirs(new_link.parent_path()));
  if (!fs::equivalent(new_link, target, error))
    fs::create_directory_symlink(target, new_link, error);
  if (error) return IoError(error.value(), new_link.string());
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
  if (!log.is_absolute() || log.filename() != name || fs::is_symlink(holder, error) || error)
    return "";
  const auto owner = storage::ReadWholeFile(storage::Env::Posix(), log.parent_path() / "owner");
  if (absl::IsNotFound(owner.status())) return log;
  if (!owner.ok()) return "";
  if (IsSameFile(*owner, data_dir).value_or(false)) return log;
  return IsSameFile(fs::path(*owner) / name / kLogDir, log).value_or(true) ? "" : log.string();
}

absl::StatusOr<storage::VolumeSpace> MeasureVolumes(const std::string& data_dir) {
  ASSIGN_OR_RETURN(const auto data, storage::MeasureVolume(data_dir));
  ASSIGN_OR_RETURN(const auto log, storage::MeasureVolume(LogDirOf(data_dir)));
  return storage::VolumeSpace{std::min(data.total_bytes, log.total_bytes),
                              std::min(data.free_bytes, log.free_bytes)};
}

}  // namespace synod::datadir
