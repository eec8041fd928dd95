#include "services/node/datadir/cluster_files.h"

#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <optional>
#include <system_error>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/data_dir_lock.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/wal_dir.h"
#include "services/storage/durable_file.h"
#include "services/storage/media.h"
#include "services/storage/sealed.h"
#include "services/storage/snapshot/state_directories.h"

namespace synod::datadir {
namespace {

constexpr absl::string_view kUuidFile = "cluster-uuid";
constexpr absl::string_view kUuidMagic = "SYNDUID1";
constexpr absl::string_view kPeerUrlsFile = "peer-urls";
constexpr absl::string_view kPeerUrlsMagic = "SYNDURL1";
constexpr absl::string_view kTokenFile = "cluster-token";
constexpr absl::string_view kTokenMagic = "SYNDTOK1";
constexpr absl::string_view kDuplicateClusterFile = "duplicate-cluster";  // See cluster_files.h.
constexpr absl::string_view kRemovedFile = "removed";
constexpr char kRemovedDirFormat[] = "removed-%E4Y%m%dT%H%M%SZ";
constexpr absl::string_view kInstanceIdFile = "instance-id";

absl::StatusOr<std::string> ReadSmallFile(storage::Env* env, const std::string& path) {
  constexpr size_t kMaxBytes = 64 << 10;
  ASSIGN_OR_RETURN(const auto file, env->Open(path));
  auto bytes = file->ReadAt(0, kMaxBytes);
  if (!bytes.ok()) return storage::AsDamage(bytes.status());
  return bytes;
}

absl::StatusOr<absl::Time> ModificationTime(const std::string& path) {
  struct stat info;
  if (stat(path.c_str(), &info) != 0) return IoError(errno, path);
  return absl::TimeFromTimespec(info.st_mtim);
}

// Returns whether a copy of `dir` would leave less than `min_free_bytes` on its volume.
bool LacksRoomForCopy(const std::string& dir, uint64_t min_free_bytes) {
  uint64_t needed_bytes = min_free_bytes;
  std::error_code error;
  for (std::filesystem::recursive_directory_iterator it(dir, error), end; it != end;
       it.increment(error)) {
    const uint64_t bytes = it->file_size(error);
    if (!error) needed_bytes += bytes;
  }
  const auto volume = storage::MeasureVolume(dir);
  return volume.ok() && volume->free_bytes < needed_bytes;
}

// A member that never learned its cluster's UUID has no data.
bool IsOfSameCluster(const std::string& removed_dir, const std::string& data_dir) {
  const auto removed = ReadClusterUuid(storage::Env::Posix(), removed_dir);
  return removed.ok() &&
         (!*removed ||
          *removed == ReadClusterUuid(storage::Env::Posix(), data_dir).value_or(ClusterUuid()));
}

}  // namespace

bool IsMemberData(absl::string_view name) {
  return name == kLogDir || name == kSnapshotsDir ||
         std::ranges::count(storage::kStateDirs, name) > 0 ||
         absl::StartsWith(name, storage::kStateControlFile) ||
         absl::StartsWith(name, kQuarantinePrefix);
}

absl::StatusOr<ClusterUuid> ReadClusterUuid(storage::Env* env, const std::string& data_dir) {
  const std::string path = absl::StrCat(data_dir, "/log/", kUuidFile);
  const auto bytes = ReadSmallFile(env, path);
  if (absl::IsNotFound(bytes.status())) return ClusterUuid();
  if (!bytes.ok()) return bytes.status();
  ASSIGN_OR_RETURN(const auto text, storage::Unseal(path, kUuidMagic, *bytes));
  const std::optional<ClusterUuid> uuid = ClusterUuid::Parse(text);
  if (!uuid) return absl::DataLossError(absl::StrCat(path, ": does not contain a valid UUID"));
  return *uuid;
}

absl::Status WriteClusterUuid(storage::Env* env, const std::string& data_dir, ClusterUuid uuid) {
  return storage::WriteDurably(env, LogDirOf(data_dir), kUuidFile,
                               storage::Seal(kUuidMagic, uuid.ToString()));
}

absl::StatusOr<std::vector<std::string>> ReadPeerUrls(storage::Env* env,
                                                      const std::string& data_dir) {
  const std::string path = absl::StrCat(data_dir, "/log/", kPeerUrlsFile);
  const auto bytes = ReadSmallFile(env, path);
  if (absl::IsNotFound(bytes.status())) return std::vector<std::string>();
  if (!bytes.ok()) return bytes.status();
  std::vector<std::string> urls = absl::StrSplit(
      storage::Unseal(path, kPeerUrlsMagic, *bytes).value_or(""), '\n', absl::SkipEmpty());
  return urls;
}

absl::Status RecordPeerUrls(storage::Env* env, const std::string& data_dir,
                            const std::vector<std::string>& urls) {
  const auto recorded = ReadPeerUrls(env, data_dir);
  if (recorded.ok() && *recorded == urls) return absl::OkStatus();
  return storage::WriteDurably(env, LogDirOf(data_dir), kPeerUrlsFile,
                               storage::Seal(kPeerUrlsMagic, absl::StrJoin(urls, "\n")));
}

absl::StatusOr<std::string> ReadClusterToken(storage::Env* env, const std::string& data_dir) {
  absl::Status error;
  for (const std::string& dir : {data_dir, LogDirOf(data_dir)}) {
    const std::string path = absl::StrCat(dir, "/", kTokenFile);
    const auto bytes = ReadSmallFile(env, path);
    if (absl::IsNotFound(bytes.status())) continue;
    const auto token = bytes.ok() ? storage::Unseal(path, kTokenMagic, *bytes) : bytes.status();
    if (token.ok()) return std::string(*token);
    error.Update(token.status());
  }
  RETURN_IF_ERROR(error);
  return std::string();
}

absl::Status WriteClusterToken(storage::Env* env, const std::string& data_dir,
                               absl::string_view token) {
  const std::string bytes = storage::Seal(kTokenMagic, token);
  for (const std::string& dir : {data_dir, LogDirOf(data_dir)}) {
    if (dir != data_dir && absl::IsNotFound(env->List(dir).status())) continue;
    if (ReadSmallFile(env, absl::StrCat(dir, "/", kTokenFile)).value_or("") == bytes) continue;
    RETURN_IF_ERROR(storage::WriteDurably(env, dir, kTokenFile, bytes));
  }
  return absl::OkStatus();
}

absl::StatusOr<int> RepairClusterFiles(storage::Env* env, const std::string& data_dir,
                                       ClusterUuid uuid,
                                       const std::vector<std::string>& peer_urls) {
  int count = 0;
  const auto repair = [&](const std::string& dir, absl::string_view name, absl::string_view magic,
                          const std::string& text) {
    if (text.empty()) return absl::OkStatus();
    const std::string bytes = storage::Seal(magic, text);
    const auto stored = storage::ReadWholeFile(env, absl::StrCat(dir, "/", name));
    // A lack of file descriptors is not evidence of damage.
    if (!stored.ok() && !storage::IsCorruptOrUnreadable(stored.status()) &&
        !absl::IsNotFound(stored.status()))
      return stored.status();
    if (stored.ok() && *stored == bytes) return absl::OkStatus();
    ++count;
    return storage::WriteDurably(env, dir, name, bytes);
  };
  const std::string log_dir = LogDirOf(data_dir);
  if (uuid) RETURN_IF_ERROR(repair(log_dir, kUuidFile, kUuidMagic, uuid.ToString()));
  RETURN_IF_ERROR(repair(log_dir, kPeerUrlsFile, kPeerUrlsMagic, absl::StrJoin(peer_urls, "\n")));
  // If both copies are lost, the next startup takes the token from the flags or reports the loss.
  const std::string token = ReadClusterToken(env, data_dir).value_or("");
  RETURN_IF_ERROR(repair(data_dir, kTokenFile, kTokenMagic, token));
  RETURN_IF_ERROR(repair(log_dir, kTokenFile, kTokenMagic, token));
  return count;
}

absl::Status MarkDuplicateCluster(storage::Env* env, const std::string& data_dir,
                                  absl::string_view message) {
  return storage::WriteDurably(env, data_dir, kDuplicateClusterFile, message);
}

absl::Status CheckNotDuplicateCluster(storage::Env* env, const std::string& data_dir) {
  const std::string path = absl::StrCat(data_dir, "/", kDuplicateClusterFile);
  const auto message = ReadSmallFile(env, path);
  if (absl::IsNotFound(message.status())) return absl::OkStatus();
  if (!message.ok()) return message.status();
  return absl::FailedPreconditionError(
      absl::StrCat(*message, ". To keep the new cluster instead, stop all members of the existing ",
                   "cluster and delete ", path));
}

absl::Status RetireMember(storage::Env* env, const std::string& data_dir) {
  ASSIGN_OR_RETURN(DataDirLock lock, DataDirLock::Acquire(data_dir));
  ASSIGN_OR_RETURN(const bool is_marked, IsRemoved(env, data_dir));
  if (!is_marked) {
    RETURN_IF_ERROR(storage::WriteDurably(env, data_dir, kRemovedFile,
                                          "This member was removed from its cluster. Delete this "
                                          "file to let the node join again.\n"));
  }
  // Use the marker's time, so that a call after a crash continues in the same directory.
  ASSIGN_OR_RETURN(const absl::Time removed_at,
                   ModificationTime(absl::StrCat(data_dir, "/", kRemovedFile)));
  const std::string target_name =
      absl::FormatTime(kRemovedDirFormat, removed_at, absl::UTCTimeZone());
  const std::string target = absl::StrCat(data_dir, "/", target_name);
  RETURN_IF_ERROR(MoveLinkedLogAside(env, data_dir, target_name));
  ASSIGN_OR_RETURN(const auto names, env->List(data_dir));
  for (const std::string& name : names) {
    if (!IsMemberData(name) && name != kPreRecoveryDir && name != kTokenFile) continue;
    RETURN_IF_ERROR(env->CreateDirs(target));
    RETURN_IF_ERROR(
        env->Rename(absl::StrCat(data_dir, "/", name), absl::StrCat(target, "/", name)));
    RETURN_IF_ERROR(env->SyncDir(target));
  }
  lock.SetKeepFiles(false);
  return env->SyncDir(data_dir);
}

void ExpireRemovedData(const std::string& data_dir, absl::Time cutoff,
                       std::optional<uint64_t> min_free_bytes, Logger& logger) {
  const auto names = storage::Env::Posix()->List(data_dir);
  if (!names.ok()) return;
  for (const std::string& name : *names) {
    if (absl::Time time; !absl::ParseTime(kRemovedDirFormat, name, &time, nullptr)) continue;
    const std::string path = absl::StrCat(data_dir, "/", name);
    const bool has_expired = ModificationTime(path).value_or(absl::InfiniteFuture()) < cutoff;
    const bool needs_space = min_free_bytes && (LacksRoomForCopy(path, *min_free_bytes) ||
                                                LacksRoomForCopy(LogDirOf(path), *min_free_bytes));
    if (!has_expired && !needs_space) continue;
    if (min_free_bytes && !IsOfSameCluster(path, data_dir)) {
      logger.Warn("keeping the data of a removed member, because it may be of another cluster")
          .With("path", path);
      continue;
    }
    const auto lock = DataDirLock::Acquire(path, DataDirLock::Mode::kExisting);
    if (!lock.ok()) continue;  // A recovery may be reading the data.
    std::error_code error;
    const std::string linked_log = FindMovedLog(data_dir, name);
    if (!linked_log.empty()) std::filesystem::remove_all(linked_log, error);
    if (!error) std::filesystem::remove_all(path, error);
    if (error) {
      logger.Warn("cannot delete the data of a removed member")
          .With("path", path)
          .With("error", error.message());
    } else {
      logger.Info("deleted the data of a removed member")
          .With("path", path)
          .With("reason", has_expired ? "expired" : "low on space");
    }
  }
}

absl::StatusOr<bool> IsRemoved(storage::Env* env, const std::string& data_dir) {
  const absl::Status status =
      env->OpenForReading(absl::StrCat(data_dir, "/", kRemovedFile)).status();
  if (status.ok() || absl::IsNotFound(status)) return status.ok();
  return WithMessage(status, absl::StrCat("--data-dir ", data_dir, ": ", status.message()));
}

absl::Status CheckNotRemoved(storage::Env* env, const std::string& data_dir) {
  ASSIGN_OR_RETURN(const bool is_removed, IsRemoved(env, data_dir));
  if (!is_removed) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("this member was removed from its cluster; to join again, delete ", data_dir,
                   "/", kRemovedFile, " and restart the node"));
}

absl::Status ClearRemoved(storage::Env* env, const std::string& data_dir) {
  RETURN_IF_ERROR(env->Remove(absl::StrCat(data_dir, "/", kRemovedFile)));
  return env->SyncDir(data_dir);
}

absl::StatusOr<std::string> ReadInstanceId(storage::Env* env, const std::string& data_dir) {
  auto id = ReadSmallFile(env, absl::StrCat(data_dir, "/", kInstanceIdFile));
  if (absl::IsNotFound(id.status())) return std::string();
  return id;
}

absl::Status WriteInstanceId(storage::Env* env, const std::string& data_dir, absl::string_view id) {
  return storage::WriteDurably(env, data_dir, kInstanceIdFile, id);
}

}  // namespace synod::datadir
