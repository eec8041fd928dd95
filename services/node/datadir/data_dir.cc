#include "services/node/datadir/data_dir.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/wal_dir.h"
#include "services/replication/cluster/snapshot/state_recovery.h"
#include "services/storage/log/identity.h"
#include "services/storage/log/log_recovery.h"
#include "services/storage/snapshot/snapshot.h"
#include "services/storage/snapshot/state_directories.h"

namespace synod::datadir {
namespace {

absl::Status DataDirError(const std::string& path, const absl::Status& cause) {
  return WithMessage(cause, absl::StrCat("--data-dir ", path, ": ", cause.message()));
}

absl::StatusOr<DataDirLock> LockDirectory(const std::string& path) {
  if (access(path.c_str(), R_OK | W_OK | X_OK) != 0) {
    const int error = errno;
    return IoError(error, absl::StrCat("--data-dir ", path));
  }
  absl::StatusOr<DataDirLock> lock = DataDirLock::Acquire(path);
  if (lock.ok()) return lock;
  return WithMessage(lock.status(), absl::StrCat("--data-dir ", lock.status().message()));
}

// RocksDB mistakes a truncated MANIFEST for an interrupted write, and deletes the tables that it no
// longer lists. This class holds hard links to the files of a state while the state is opened. It
// ignores errors, because a node must also start on a full disk.
class PinnedState {
 public:
  PinnedState(const std::string& state_dir, const std::string& data_dir)
      : path_(data_dir + "/state.damaged-pinned") {
    using std::filesystem::copy_options;
    std::error_code ignored;
    std::filesystem::copy(state_dir, path_,
                          copy_options::recursive | copy_options::create_hard_links, ignored);
  }
  ~PinnedState() { storage::RemoveDirectory(storage::Env::Posix(), path_).IgnoreError(); }
  PinnedState(const PinnedState&) = delete;
  PinnedState& operator=(const PinnedState&) = delete;

  const std::string& path() const { return path_; }

  bool WereTablesDeleted() const {
    const auto names = storage::Env::Posix()->List(path_);
    return names.ok() && std::ranges::any_of(*names, [this](const std::string& name) {
             std::error_code ignored;
             return name.ends_with(".sst") &&
                    std::filesystem::hard_link_count(absl::StrCat(path_, "/", name), ignored) == 1;
           });
  }

 private:
  const std::string path_;
};

}  // namespace

// A node writes to its Paxos log before it applies anything to the state machine. So if there is a
// state directory but no log, the log must have been lost.
absl::Status CheckLogNotLost(storage::Env* env, const std::string& data_dir) {
  const auto identity = storage::ReadIdentity(env, LogDirOf(data_dir));
  if (!absl::IsNotFound(identity.status())) {
    // The log reports a corrupt or unsupported identity when it is opened.
    if (IoErrorClassOf(identity.status()) == IoErrorClass::kNone) return absl::OkStatus();
    return DataDirError(data_dir, identity.status());
  }
  for (const char* state_entry : storage::kStateEntries) {
    ASSIGN_OR_RETURN(const bool has_state, PathExists(data_dir + "/" + state_entry));
    if (!has_state) continue;
    return absl::DataLossError(absl::StrCat(
        "--data-dir ", data_dir, ": log/ is missing or has no identity file, but ", state_entry,
        " exists; this member has lost its Paxos promises and acknowledged writes. If the log "
        "was moved, move it back; never restore it from a backup. If a restore into this directory "
        "was interrupted, repeat it. Otherwise remove the "
        "member (synodctl member remove), add it again (synodctl member add), and "
        "start it with an empty data directory and --initial-cluster-state=existing"));
  }
  return absl::OkStatus();
}

absl::Status CheckLogFormat(const std::string& data_dir, const std::string& wal_dir) {
  // An interrupted recovery may have moved the log aside without installing the new one.
  const std::string recovered_log = LogDirOf(data_dir + "/" + kCommittedRecoveryDir);
  for (const std::string& log_dir : {LogDirOf(data_dir), recovered_log, wal_dir}) {
    if (log_dir.empty()) continue;
    absl::Status status = storage::ReadIdentity(storage::Env::Posix(), log_dir).status();
    if (absl::IsFailedPrecondition(status)) return status;
  }
  return absl::OkStatus();
}

absl::StatusOr<std::unique_ptr<DataDir>> DataDir::Open(Options options) {
  const std::string path = options.path;
  if (auto create_status = options.env->CreateDirs(path); !create_status.ok()) {
    return DataDirError(path, create_status);
  }
  ASSIGN_OR_RETURN(DataDirLock lock, LockDirectory(path));
  std::unique_ptr<DataDir> data_dir(new DataDir(std::move(options), std::move(lock)));
  RETURN_IF_ERROR(CheckLogNotLost(data_dir->options_.env, path));
  if (auto status = data_dir->Load(); !status.ok()) {
    return DataDirError(path, status);
  }
  data_dir->lock_.SetKeepFiles(true);
  return data_dir;
}

DataDir::~DataDir() {
  state_.reset();
  log_.reset();
}

absl::Status DataDir::Load() {
  RETURN_IF_ERROR(CheckNotDuplicateCluster(options_.env, path()));
  RETURN_IF_ERROR(ClaimLinkedLog(path()));
  // Load the log first, because opening it verifies that the directory belongs to this member.
  RETURN_IF_ERROR(LoadLog());
  RETURN_IF_ERROR(LoadState());
  const Slot applied = state_->Get()->machine->applied();
  recent_rebuilds_ = state_store_.CountRecentQuarantines();
  // Delete old quarantined copies of the state (corrupt copies that were set aside) only if they
  // cannot be needed for recovery: the log is intact, and the current state includes every slot
  // that was truncated from the log.
  if (log_->damage().empty() && applied >= log_->State().truncated_through) {
    for (std::string& warning : state_store_.PruneQuarantine()) {
      warnings_.push_back(std::move(warning));
    }
  }
  ASSIGN_OR_RETURN(recovered_state_, cluster::RecoverReplica(*log_, *state_->Get()->machine,
                                                             options_.initial_configuration));
  RETURN_IF_ERROR(LoadClusterUuid(recovered_state_.configurations));
  // Until a snapshot arrives, the quarantined state may have the only good copies of some values.
  if (applied < log_->State().truncated_through)
    state_->SetQuarantined(state_store_.OpenQuarantined(cluster_uuid_));
  return absl::OkStatus();
}

absl::Status DataDir::OpenLog(const storage::AcceptorLogOptions& log_options) {
  absl::Status first_error;
  auto log = RetryDeviceErrors(options_.retry_period, options_.stop_requested, [&] {
    auto opened = storage::OpenAcceptorLog(options_.env, log_options, storage::OnReadError::kFail);
    first_error.Update(opened.status());
    return opened;
  });
  if (IsDeviceError(first_error))
    warnings_.push_back(
        absl::StrCat("the log was opened again after an error: ", first_error.message()));
  const bool is_unreadable = IsDeviceError(log.status());
  if (is_unreadable) log = storage::AcceptorLog::Open(options_.env, log_options);
  ASSIGN_OR_RETURN(log_, std::move(log));
  for (const std::string& location : log_->damage())
    warnings_.push_back((is_unreadable ? "log unreadable: " : "log corrupt: ") + location);
  return absl::OkStatus();
}

absl::Status DataDir::LoadLog() {
  storage::AcceptorLogOptions log_options = options_.log;
  log_options.dir = LogDirOf(options_.path);
  log_options.cluster = options_.cluster;
  log_options.node = options_.self;
  log_options.new_incarnation = options_.new_incarnation;
  RETURN_IF_ERROR(OpenLog(log_options));
  const absl::StatusOr<std::string> damage =
      storage::RepairIdentity(options_.env, log_options.dir, {options_.cluster, options_.self});
  if (!damage.ok()) {  // A node must be able to start on a full disk.
    warnings_.push_back(
        absl::StrCat("log/identity has only one intact copy: ", damage.status().message()));
  } else if (!damage->empty()) {
    ++repaired_files_;
    warnings_.push_back("a copy of log/identity has been rewritten: " + *damage);
  }
  return absl::OkStatus();
}

absl::Status DataDir::LoadState() {
  ASSIGN_OR_RETURN(directories_, storage::StateDirectories::Open(options_.env, options_.path));
  if (directories_->was_repaired()) {
    ++repaired_files_;
    warnings_.push_back("state-control was corrupt and has been rewritten");
  }
  // Look first, so that a state that OpenState() is about to quarantine is not retried at once.
  const std::optional<std::string> unreadable_dir = state_store_.FindUnreadableState();
  RETURN_IF_ERROR(OpenState());
  if (!unreadable_dir || !LacksState()) return absl::OkStatus();
  warnings_.push_back("the state has not been rebuilt; retrying " + *unreadable_dir);
  state_.reset();
  RETURN_IF_ERROR(storage::RemoveDirectory(options_.env, directories_->active_dir()));
  RETURN_IF_ERROR(options_.env->Rename(*unreadable_dir, directories_->active_dir()));
  RETURN_IF_ERROR(options_.env->SyncDir(path()));
  return OpenState();
}

bool DataDir::LacksState() const {
  return !state_->View()->applied();
}

bool DataDir::MayRegainStateByRestart() const {
  return LacksState() && state_store_.FindUnreadableState();
}

absl::Status DataDir::OpenState() {
  const PinnedState pinned(directories_->active_dir(), path());
  auto state = cluster::RecoverState(state_storage(), *log_, options_.stop_requested, warnings_);
  if ((!state.ok() || (*state)->machine->applied() < log_->State().truncated_through) &&
      pinned.WereTablesDeleted()) {
    ASSIGN_OR_RETURN(const std::string kept_dir, state_store_.Quarantine(pinned.path()));
    warnings_.push_back("the state has lost writes and will be rebuilt; its files are kept in " +
                        kept_dir);
  }
  RETURN_IF_ERROR(state.status());
  state_ = std::make_unique<group::AppliedState>(*std::move(state));
  return absl::OkStatus();
}

absl::Status DataDir::LoadClusterUuid(const paxos::ConfigurationHistory& configurations) {
  const absl::StatusOr<ClusterUuid> recorded_uuid =
      RetryDeviceErrors(options_.retry_period, options_.stop_requested,
                        [this] { return ReadClusterUuid(options_.env, path()); });
  if (recorded_uuid.ok()) {
    cluster_uuid_ = *recorded_uuid;
  } else if (absl::IsDataLoss(recorded_uuid.status())) {
    ++repaired_files_;
    warnings_.push_back(absl::StrCat(recorded_uuid.status().message(), "; it will be rewritten"));
  } else {
    return recorded_uuid.status();
  }
  if (configurations.empty()) return absl::OkStatus();
  return RecordClusterUuid(configurations.latest().configuration->cluster_uuid());
}

absl::Status DataDir::RecordClusterUuid(ClusterUuid uuid) {
  if (!uuid || uuid == cluster_uuid_) return absl::OkStatus();
  if (cluster_uuid_) {
    return absl::FailedPreconditionError(
        absl::StrCat("the log belongs to cluster ", cluster_uuid_.ToString(),
                     ", but the state belongs to cluster ", uuid.ToString(),
                     "; if the state was copied here, delete it so that it is rebuilt"));
  }
  RETURN_IF_ERROR(WriteClusterUuid(options_.env, path(), uuid));
  cluster_uuid_ = uuid;
  return absl::OkStatus();
}

absl::StatusOr<int> DataDir::RepairSmallFiles(const std::vector<std::string>& peer_urls) const {
  ASSIGN_OR_RETURN(
      const std::string identity_damage,
      storage::RepairIdentity(options_.env, LogDirOf(path()), {options_.cluster, options_.self}));
  ASSIGN_OR_RETURN(const int count,
                   RepairClusterFiles(options_.env, path(), cluster_uuid_, peer_urls));
  return count + (identity_damage.empty() ? 0 : 1);
}

}  // namespace synod::datadir
