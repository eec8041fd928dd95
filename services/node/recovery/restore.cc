#include "services/node/recovery/restore.h"

#include <algorithm>
#include <filesystem>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/net/initial_cluster.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/file_type.h"
#include "services/paxos/configuration.h"
#include "services/replication/cluster/membership/identity.h"
#include "services/storage/disk_budget.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/snapshot/state_directories.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "services/store/kv/command/first_revision.h"
#include "services/store/kv/state_machine.h"

namespace synod::recovery {
namespace {

// The restored state is treated as the result of applying the log up to and including this slot.
constexpr Slot kRestoredSlot{1};
static_assert(kRestoredSlot.value() + 1 == kv::kFirstRevisionSlot.value());

// Exists from before the state is created until it becomes the log. A state beside it is therefore
// the remnant of a restore, which no node has used.
constexpr char kUnfinishedLogDir[] = "log.tmp";

std::string ValueOrDefault(const std::string& value, absl::string_view default_value) {
  return value.empty() ? std::string(default_value) : value;
}

absl::Status AnnotateBackupError(const absl::Status& status) {
  return WithMessage(status, absl::StrCat("backup: ", status.message()));
}

// What the new log has to contain.
struct RestoredLog {
  Slot applied = kRestoredSlot;
  std::vector<paxos::Record> records = {};
};

absl::StatusOr<RestoredLog> ImportState(const etcd_snapshot::BoltFile& backup,
                                        const std::string& dir, const RestoreOptions& options,
                                        const cluster::Identity& identity) {
  const paxos::ConfigurationHistory configurations(paxos::Configuration(
      cluster::InitialConfiguration(identity).members(), options.cluster_uuid));
  const int64_t bump = options.bump_revision.value_or(0);
  RETURN_IF_ERROR(storage::Env::Posix()->CreateDirs(dir));
  ASSIGN_OR_RETURN(auto engine, storage::OpenRocksdbEngine({dir}));
  RETURN_IF_ERROR(
      AnnotateBackupError(etcd_snapshot::Import(backup,
                                                {.revision_bump = bump,
                                                 .applied = kRestoredSlot,
                                                 .configurations = configurations.Encode(),
                                                 .is_standby = options.is_standby},
                                                engine.get())));
  if (options.bump_revision == 0) return RestoredLog();

  ASSIGN_OR_RETURN(const auto machine, kv::StateMachine::Open(engine.get()));
  const int64_t imported = machine->View()->revision();
  const int64_t newest = std::max(imported - bump, options.newest_revision);
  const int64_t first =
      options.bump_revision ? newest + bump : DefaultFirstRevision(newest, options.now);
  if (first == imported) return RestoredLog();
  const std::string command = kv::EncodeFirstRevision(first);
  if (identity.members.size() == 1) {
    RETURN_IF_ERROR(machine->Apply({{kv::kFirstRevisionSlot, {command}}}).status());
    RETURN_IF_ERROR(engine->Flush());
    return RestoredLog{kv::kFirstRevisionSlot};
  }
  // Each member votes at a ballot of its own. No other member ever votes at that ballot, so nothing
  // is chosen yet, and a leader may propose any of the values (Paxos Made Simple, section 2.2).
  const paxos::AcceptedRecord vote = {
      .slot = kv::kFirstRevisionSlot,
      .ballot = {1, identity.self},
      .value = paxos::Value::FromCommands({{{identity.self, RandomNumber()}, command}}),
      .chosen_through = kRestoredSlot};
  return RestoredLog{kRestoredSlot, {vote}};
}

absl::Status CreateLog(const std::string& dir, const cluster::Identity& identity,
                       const RestoredLog& contents) {
  ASSIGN_OR_RETURN(const storage::VolumeSpace volume, storage::MeasureVolume(dir));
  ASSIGN_OR_RETURN(auto log,
                   storage::AcceptorLog::Open(
                       storage::Env::Posix(),
                       {.dir = dir,
                        .cluster = identity.cluster,
                        .node = identity.self,
                        .segment_bytes = storage::DiskBudgetFor(volume.total_bytes).segment_bytes,
                        .new_incarnation = RandomNumber()}));
  RETURN_IF_ERROR(log->TruncateThrough(contents.applied, storage::TruncationKind::kDurable));
  if (contents.records.empty()) return absl::OkStatus();
  RETURN_IF_ERROR(log->Append(contents.records));
  return log->Sync();
}

// Removes the state first, so that it never exists without the unfinished log.
absl::Status RemovePartialRestore(storage::Env* env, const std::string& dir) {
  RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(dir, "/", storage::kStateDirs[0])));
  RETURN_IF_ERROR(env->SyncDir(dir));
  return RemoveTree(env, absl::StrCat(dir, "/", kUnfinishedLogDir));
}

}  // namespace

int64_t DefaultFirstRevision(int64_t revision, absl::Time now) {
  // Revisions stay short enough for clients that store them as floating-point numbers.
  constexpr absl::Time kOrigin = absl::FromUnixSeconds(1'704'067'200);  // The start of 2024.
  constexpr absl::Duration kTimePerRevision = absl::Microseconds(4);
  constexpr int64_t kBumpWithoutClock = 1'000'000'000;
  const int64_t by_clock = std::max<int64_t>(0, (now - kOrigin) / kTimePerRevision);
  // The data is ahead of the clock if a clock was wrong, or after a very large bump.
  return by_clock > revision ? by_clock : revision + kBumpWithoutClock + by_clock;
}

absl::Status SetFingerprint(RestoreOptions* options, const etcd_snapshot::BoltFile& backup) {
  ASSIGN_OR_RETURN(options->fingerprint, etcd_snapshot::HashRecords(backup));
  return absl::OkStatus();
}

absl::StatusOr<std::string> RestoreDataDir(const etcd_snapshot::BoltFile& backup,
                                           RestoreOptions options) {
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
  if (!options.fingerprint) RETURN_IF_ERROR(AnnotateBackupError(SetFingerprint(&options, backup)));
  cluster::Identity identity =
      cluster::DeriveIdentity(name, members, cluster::RestoredClusterToken(token));
  // Members that restored different data get different cluster IDs, so they reject each other.
  identity.cluster = cluster::RestoredClusterId(
      identity.cluster,
      absl::StrCat(*options.fingerprint, " ", options.bump_revision.value_or(-1), " ",
                   kv::kImportedClusterVersion, options.is_standby ? " standby" : ""));
  ASSIGN_OR_RETURN(const datadir::DataDirLock lock, LockEmptyDataDir(dir));

  // The log gets its name last. A node does not start with a state but no log, so a partial restore
  // is never used.
  const std::string log_dir = absl::StrCat(dir, "/", kUnfinishedLogDir);
  absl::Status status = env->CreateDirs(log_dir);
  if (status.ok()) {
    const absl::StatusOr<RestoredLog> log =
        ImportState(backup, absl::StrCat(dir, "/", storage::kStateDirs[0]), options, identity);
    status = log.ok() ? CreateLog(log_dir, identity, *log) : log.status();
  }
  if (status.ok()) status = env->Rename(log_dir, datadir::LogDirOf(dir));
  if (!status.ok()) {
    // A file server may fail a rename that has taken effect.
    if (datadir::FileTypeOf(log_dir).value_or(std::filesystem::file_type::none) ==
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
  std::erase(*entries, datadir::kLockFile);
  if (std::erase(*entries, kUnfinishedLogDir) > 0) std::erase(*entries, storage::kStateDirs[0]);
  std::erase_if(*entries, [](const std::string& name) {
    return name.starts_with(WorkDirectory::kNamePrefix);
  });
  if (entries->empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("--data-dir ", dir, " is not empty; specify a new directory"));
}

absl::StatusOr<datadir::DataDirLock> LockEmptyDataDir(const std::string& dir) {
  storage::Env* const env = storage::Env::Posix();
  RETURN_IF_ERROR(env->CreateDirs(dir));
  // Without the lock, the cleanup could delete the files of another restore or of a node.
  ASSIGN_OR_RETURN(datadir::DataDirLock lock, datadir::DataDirLock::Acquire(dir));
  RETURN_IF_ERROR(CheckDataDirEmpty(dir));
  RETURN_IF_ERROR(RemovePartialRestore(env, dir));
  RETURN_IF_ERROR(FinishReplacement(env, dir));
  return lock;
}

absl::Status CheckOutsideSource(const std::string& output, const std::string& source_dir) {
  namespace fs = std::filesystem;
  std::error_code error;
  fs::path target = fs::absolute(output, error);
  if (!error) target = fs::weakly_canonical(target, error);
  if (error) return IoError(error.value(), output);

  // The log directory may be a link to another place.
  for (const std::string& dir : {source_dir, datadir::LogDirOf(source_dir)}) {
    const fs::path source = fs::canonical(dir, error);
    if (error == std::errc::no_such_file_or_directory) continue;
    if (error) return IoError(error.value(), dir);
    if (std::ranges::mismatch(source, target).in1 == source.end()) {
      return absl::InvalidArgumentError(absl::StrCat(
          output, " is inside ", dir, ", which is never modified; choose another path"));
    }
  }
  return absl::OkStatus();
}

absl::StatusOr<std::unique_ptr<WorkDirectory>> CreateTrialDataDir(const std::string& dir) {
  RETURN_IF_ERROR(CheckDataDirEmpty(dir));
  std::filesystem::path parent = dir;
  for (; parent.has_relative_path(); parent = parent.parent_path()) {
    ASSIGN_OR_RETURN(const auto type, datadir::FileTypeOf(parent));
    if (type != std::filesystem::file_type::not_found) break;
  }
  return WorkDirectory::Create(parent.empty() ? "." : parent.string());
}

}  // namespace synod::recovery
