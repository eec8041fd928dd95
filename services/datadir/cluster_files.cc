#include "services/datadir/cluster_files.h"

#include <filesystem>
#include <optional>
#include <system_error>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/datadir/wal_dir.h"
#include "services/storage/durable_file.h"
#include "services/storage/sealed.h"

namespace synod::datadir {
namespace {

constexpr absl::string_view kUuidFile = "cluster-uuid";
constexpr absl::string_view kUuidMagic = "SYNDUID1";
constexpr absl::string_view kDuplicateClusterFile = "duplicate-cluster";  // See cluster_files.h.
constexpr absl::string_view kRemovedFile = "removed";
constexpr absl::string_view kInstanceIdFile = "instance-id";

absl::StatusOr<std::string> ReadSmallFile(storage::Env* env, const std::string& path) {
  constexpr size_t kMaxBytes = 4096;
  ASSIGN_OR_RETURN(const auto file, env->Open(path));
  return file->ReadAt(0, kMaxBytes);
}

}  // namespace

bool IsMemberData(absl::string_view name) {
  return name == "log" || name == "snapshots" || name == "state" || name == "state-2" ||
         absl::StartsWith(name, "state-control") || absl::StartsWith(name, "state.damaged-");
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
  return storage::WriteDurably(env, data_dir + "/log", kUuidFile,
                               storage::Seal(kUuidMagic, uuid.ToString()));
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

absl::Status EraseRemovedMember(storage::Env* env, const std::string& data_dir) {
  if (CheckNotRemoved(env, data_dir).ok()) {
    RETURN_IF_ERROR(storage::WriteDurably(env, data_dir, kRemovedFile,
                                          "This member was removed from its cluster. Delete this "
                                          "file to let the node join again.\n"));
  }
  RETURN_IF_ERROR(EraseLinkedLog(data_dir));
  ASSIGN_OR_RETURN(const auto names, env->List(data_dir));
  for (const std::string& name : names) {
    if (!IsMemberData(name) && name != kPreRecoveryDir) continue;
    const std::string path = absl::StrCat(data_dir, "/", name);
    std::error_code error;
    std::filesystem::remove_all(path, error);
    if (error) return absl::ErrnoToStatus(error.value(), absl::StrCat("cannot delete ", path));
  }
  return env->SyncDir(data_dir);
}

absl::Status CheckNotRemoved(storage::Env* env, const std::string& data_dir) {
  const std::string path = absl::StrCat(data_dir, "/", kRemovedFile);
  // DataDir::Open() reports a directory that cannot be read.
  if (!env->Open(path).ok()) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat(
      "this member was removed from its cluster and has erased its data; to join again, delete ",
      path, " and restart the node"));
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
