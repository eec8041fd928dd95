#include "services/node/recovery/restore.h"

#include <filesystem>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/net/initial_cluster.h"
#include "services/node/datadir/file_names.h"
#include "services/paxos/configuration.h"
#include "services/replication/cluster/membership/identity.h"
#include "services/storage/disk_budget.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/snapshot/state_directories.h"
#include "services/store/etcd_snapshot/backup_file.h"

namespace synod::recovery {
namespace {

// The restored state is treated as the result of applying the log up to and including this slot.
constexpr Slot kRestoredSlot{1};

// Exists from before the state is created until it becomes the log. A state beside it is therefore
// the remnant of a restore, which no node has used.
constexpr char kUnfinishedLogDir[] = "log.tmp";

std::string ValueOrDefault(const std::string& value, absl::string_view default_value) {
  return value.empty() ? std::string(default_value) : value;
}

absl::Status AnnotateBackupError(const absl::Status& status) {
  return WithMessage(status, absl::StrCat("backup: ", status.message()));
}

absl::Status ImportState(const etcd_snapshot::BoltFile& backup, const std::string& dir,
                         const etcd_snapshot::ImportOptions& options) {
  RETURN_IF_ERROR(storage::Env::Posix()->CreateDirs(dir));
  ASSIGN_OR_RETURN(auto engine, storage::OpenRocksdbEngine({dir}));
  return AnnotateBackupError(etcd_snapshot::Import(backup, options, engine.get()));
}

absl::Status CreateLog(const std::string& dir, const cluster::Identity& identity) {
  ASSIGN_OR_RETURN(const storage::VolumeSpace volume, storage::MeasureVolume(dir));
  ASSIGN_OR_RETURN(auto log,
                   storage::AcceptorLog::Open(
                       storage::Env::Posix(),
                       {.dir = dir,
                        .cluster = identity.cluster,
                        .node = identity.self,
                        .segment_bytes = storage::DiskBudgetFor(volume.total_bytes).segment_bytes,
                        .new_incarnation = RandomNumber()}));
  return log->TruncateThrough(kRestoredSlot, storage::TruncationKind::kDurable);
}

// Removes the state first, so that it never exists without the unfinished log.
absl::Status RemovePartialRestore(storage::Env* env, const std::string& dir) {
  RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(dir, "/", storage::kStateDirs[0])));
  RETURN_IF_ERROR(env->SyncDir(dir));
  return RemoveTree(env, absl::StrCat(dir, "/", kUnfinishedLogDir));
}

}  // namespace

absl::StatusOr<std::string> RestoreDataDir(const etcd_snapshot::BoltFile& backup,
                                           const RestoreOptions& options) {
  storage::Env* const env = storage::Env::Posix();
  const std::string name = ValueOrDefault(options.name, kDefaultMemberName);
  const std::string dir = ValueOrDefault(options.data_dir, DefaultDataDir(name));
  const std::string token = ValueOrDefault(options.initial_cluster_token, kDefaultClusterToken);
  ASSIGN_OR_RETURN(
      const auto members,
      ParseInitialCluster({.name = name,
                           .initial_cluster = options.initial_cluster,
                           .initial_advertise_peer_urls = options.initial_advertise_peer_urls}));
  RETURN_IF_ERROR(CheckDataDirEmpty(dir));
  const absl::StatusOr<uint32_t> hash = etcd_snapshot::HashRecords(backup);
  if (!hash.ok()) return AnnotateBackupError(hash.status());
  cluster::Identity identity =
      cluster::DeriveIdentity(name, members, cluster::RestoredClusterToken(token));
  // Members that restored different data get different cluster IDs, so they reject each other.
  identity.cluster = cluster::RestoredClusterId(
      identity.cluster,
      absl::StrCat(options.fingerprint.value_or(*hash), " ", options.bump_revision));
  const paxos::ConfigurationHistory configurations(paxos::Configuration(
      cluster::InitialConfiguration(identity).members(), options.cluster_uuid));
  ASSIGN_OR_RETURN(const DirectoryLock lock, LockEmptyDataDir(dir));

  // The log gets its name last. A node does not start with a state but no log, so a partial restore
  // is never used.
  const std::string log_dir = absl::StrCat(dir, "/", kUnfinishedLogDir);
  absl::Status status = env->CreateDirs(log_dir);
  if (status.ok()) {
    status = ImportState(backup, absl::StrCat(dir, "/", storage::kStateDirs[0]),
                         {.revision_bump = options.bump_revision,
                          .applied = kRestoredSlot,
                          .configurations = configurations.Encode()});
  }
  if (status.ok()) status = CreateLog(log_dir, identity);
  if (status.ok()) status = env->Rename(log_dir, datadir::LogDirOf(dir));
  if (!status.ok()) {
    // A file server may fail a rename that has taken effect.
    if (FileTypeOf(log_dir).value_or(std::filesystem::file_type::none) ==
        std::filesystem::file_type::directory) {
      RemovePartialRestore(env, dir).IgnoreError();
    }
    return status;
  }
  RETURN_IF_ERROR(env->SyncDir(dir));
  return dir;
}

absl::Status CheckDataDirEmpty(const std::string& dir) {
  auto entries = storage::Env::Posix()->List(dir);
  if (absl::IsNotFound(entries.status())) return absl::OkStatus();
  if (!entries.ok()) return entries.status();
  std::erase(*entries, "lost+found");  // The directory may be the root of a new file system.
  if (std::erase(*entries, kUnfinishedLogDir) > 0) std::erase(*entries, storage::kStateDirs[0]);
  std::erase_if(*entries, [](const std::string& name) {
    return name.starts_with(WorkDirectory::kNamePrefix);
  });
  if (entries->empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("--data-dir ", dir, " is not empty; specify a new directory"));
}

absl::StatusOr<DirectoryLock> LockEmptyDataDir(const std::string& dir) {
  storage::Env* const env = storage::Env::Posix();
  RETURN_IF_ERROR(env->CreateDirs(dir));
  // Without the lock, the cleanup could delete the files of another restore or of a node.
  ASSIGN_OR_RETURN(DirectoryLock lock, DirectoryLock::Acquire(dir));
  RETURN_IF_ERROR(CheckDataDirEmpty(dir));
  RETURN_IF_ERROR(RemovePartialRestore(env, dir));
  RETURN_IF_ERROR(FinishReplacement(env, dir));
  return lock;
}

absl::StatusOr<std::unique_ptr<WorkDirectory>> CreateTrialDataDir(const std::string& dir) {
  RETURN_IF_ERROR(CheckDataDirEmpty(dir));
  std::filesystem::path parent = dir;
  for (; parent.has_relative_path(); parent = parent.parent_path()) {
    ASSIGN_OR_RETURN(const auto type, FileTypeOf(parent));
    if (type != std::filesystem::file_type::not_found) break;
  }
  return WorkDirectory::Create(parent.empty() ? "." : parent.string());
}

}  // namespace synod::recovery
