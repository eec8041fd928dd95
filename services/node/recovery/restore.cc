#include "services/node/recovery/restore.h"

#include <filesystem>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/net/initial_cluster.h"
#include "common/process/directory_lock.h"
#include "services/node/datadir/file_names.h"
#include "services/paxos/configuration.h"
#include "services/replication/cluster/membership/identity.h"
#include "services/storage/disk_budget.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/snapshot/snapshot.h"
#include "services/storage/snapshot/state_directories.h"
#include "services/store/etcd_snapshot/backup_file.h"

namespace synod::recovery {
namespace {

// The restored state is treated as the result of applying the log up to and including this slot.
constexpr Slot kRestoredSlot{1};

std::string ValueOrDefault(const std::string& value, absl::string_view default_value) {
  return value.empty() ? std::string(default_value) : value;
}

absl::Status AnnotateBackupError(const absl::Status& status) {
  return {status.code(), absl::StrCat("backup: ", status.message())};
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
  // Without the lock, the cleanup below could delete the state of another restore or of a node.
  RETURN_IF_ERROR(env->CreateDirs(dir));
  ASSIGN_OR_RETURN(const DirectoryLock lock, DirectoryLock::Acquire(dir));
  RETURN_IF_ERROR(CheckDataDirEmpty(dir));
  // Create the log last. A node does not start without a log, so a partial restore is never used.
  const std::string state_dir = dir + "/" + storage::kStateDirs[0];
  absl::Status status = ImportState(backup, state_dir,
                                    {.revision_bump = options.bump_revision,
                                     .applied = kRestoredSlot,
                                     .configurations = configurations.Encode()});
  if (!status.ok()) {
    storage::RemoveDirectory(env, state_dir).IgnoreError();
    return status;
  }
  RETURN_IF_ERROR(CreateLog(dir + "/log.tmp", identity));
  RETURN_IF_ERROR(env->Rename(dir + "/log.tmp", datadir::LogDirOf(dir)));
  RETURN_IF_ERROR(env->SyncDir(dir));
  return dir;
}

absl::Status CheckDataDirEmpty(const std::string& dir) {
  auto entries = storage::Env::Posix()->List(dir);
  if (absl::IsNotFound(entries.status())) return absl::OkStatus();
  if (!entries.ok()) return entries.status();
  std::erase(*entries, "lost+found");  // The directory may be the root of a new file system.
  if (entries->empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("--data-dir ", dir, " is not empty; specify a new directory"));
}

absl::StatusOr<std::unique_ptr<WorkDirectory>> CreateTrialDataDir(const std::string& dir) {
  RETURN_IF_ERROR(CheckDataDirEmpty(dir));
  std::error_code ignored;
  std::filesystem::path parent = dir;
  while (parent.has_relative_path() && !exists(symlink_status(parent, ignored))) {
    parent = parent.parent_path();
  }
  return WorkDirectory::Create(parent.empty() ? "." : parent.string());
}

}  // namespace synod::recovery
