#include "services/node/disk/data_dir.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <cstring>
#include <map>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/clock.h"
#include "services/group/recovery.h"
#include "services/kv/state_machine.h"
#include "services/node/disk/cluster_files.h"
#include "services/storage/durable_file.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/env.h"
#include "services/storage/log/format/identity.h"
#include "services/storage/snapshot/snapshot.h"

namespace synod::node {
namespace {

absl::Status DataDirError(absl::StatusCode code, const std::string& path,
                          absl::string_view problem) {
  return absl::Status(code, absl::StrCat("--data-dir ", path, ": ", problem));
}

// Marker file that holds the error message. It is stored in the state directory so that it moves
// with the state.
constexpr absl::string_view kCorruptMarkerFile = "DAMAGED";
constexpr size_t kMaxReasonBytes = 1 << 10;

absl::Status CheckNotMarkedCorrupt(const std::string& dir) {
  const auto marker = storage::Env::Posix()->Open(absl::StrCat(dir, "/", kCorruptMarkerFile));
  if (absl::IsNotFound(marker.status())) return absl::OkStatus();
  if (!marker.ok()) return marker.status();
  const auto reason = (*marker)->ReadAt(0, kMaxReasonBytes);
  return absl::DataLossError(reason.ok() ? *reason : "the state is marked as corrupt");
}

// Corrupt states are moved to <data-dir>/state.damaged-<n> for inspection. Higher numbers are
// newer.
constexpr absl::string_view kQuarantinePrefix = "state.damaged-";
constexpr size_t kMaxQuarantinedStates = 2;

// Returns the paths of the quarantined states, keyed by number.
absl::StatusOr<std::map<uint64_t, std::string>> ListQuarantinedStates(storage::Env* env,
                                                                      const std::string& data_dir) {
  const auto names = env->List(data_dir);
  if (!names.ok()) return names.status();
  std::map<uint64_t, std::string> quarantined_states;
  for (absl::string_view name : *names) {
    uint64_t number = 0;
    absl::string_view digits = name;
    if (absl::ConsumePrefix(&digits, kQuarantinePrefix) && absl::SimpleAtoi(digits, &number)) {
      quarantined_states[number] = absl::StrCat(data_dir, "/", name);
    }
  }
  return quarantined_states;
}

// Durably moves `state`, a subdirectory of `data_dir`, into quarantine and returns its new path.
absl::StatusOr<std::string> Quarantine(storage::Env* env, const std::string& data_dir,
                                       const std::string& state) {
  const auto quarantined_states = ListQuarantinedStates(env, data_dir);
  if (!quarantined_states.ok()) return quarantined_states.status();
  const uint64_t number = quarantined_states->empty() ? 1 : quarantined_states->rbegin()->first + 1;
  const std::string quarantine_dir = absl::StrCat(data_dir, "/", kQuarantinePrefix, number);
  auto status = env->Rename(state, quarantine_dir);
  if (status.ok()) status = env->SyncDir(data_dir);
  if (!status.ok()) return status;
  return quarantine_dir;
}

// Locks the directory itself, to avoid creating a lock file in a directory that may belong to
// another member.
absl::StatusOr<int> LockDirectory(const std::string& path) {
  const int descriptor = open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (descriptor < 0 || access(path.c_str(), R_OK | W_OK | X_OK) != 0) {
    const int error = errno;
    if (descriptor >= 0) close(descriptor);
    return DataDirError(absl::StatusCode::kPermissionDenied, path, std::strerror(error));
  }
  if (flock(descriptor, LOCK_EX | LOCK_NB) != 0) {
    close(descriptor);
    return DataDirError(absl::StatusCode::kFailedPrecondition, path, "in use by another process");
  }
  return descriptor;
}

absl::StatusOr<std::shared_ptr<group::State>> OpenStateWithOptions(
    const storage::RocksdbEngineOptions& options) {
  if (auto status = CheckNotMarkedCorrupt(options.dir); !status.ok()) return status;
  auto state = std::make_shared<group::State>();
  state->dir = options.dir;
  // The directory must be durable before the log is truncated in reliance on the state in it.
  if (auto status = storage::Env::Posix()->CreateDirs(options.dir); !status.ok()) return status;
  auto engine = storage::OpenRocksdbEngine(options);
  if (!engine.ok()) return engine.status();
  state->engine = *std::move(engine);
  static const SystemClock kClock;
  auto machine = kv::StateMachine::Open(state->engine.get(), {.clock = &kClock});
  if (!machine.ok()) return machine.status();
  state->machine = *std::move(machine);
  return state;
}

}  // namespace

absl::StatusOr<std::shared_ptr<group::State>> OpenState(const std::string& dir) {
  return OpenStateWithOptions({dir});
}

absl::StatusOr<std::shared_ptr<group::State>> OpenVerifiedState(
    const std::string& dir, std::function<bool()> is_cancelled) {
  storage::RocksdbEngineOptions options{dir};
  options.verify_checksums = true;
  options.is_cancelled = std::move(is_cancelled);
  return OpenStateWithOptions(options);
}

absl::Status MarkCorrupt(const group::State& state, absl::string_view reason) {
  return storage::WriteDurably(storage::Env::Posix(), state.dir, kCorruptMarkerFile, reason);
}

// Promises are logged before anything is applied, so a state without a log implies that the log was
// lost.
absl::Status CheckLogNotLost(storage::Env* env, const std::string& data_dir) {
  const auto identity = storage::ReadIdentity(env, data_dir + "/log");
  if (!absl::IsNotFound(identity.status())) return absl::OkStatus();
  for (const char* state_entry : {"/state", "/state-2", "/state-control"}) {
    if (access((data_dir + state_entry).c_str(), F_OK) != 0) continue;
    return DataDirError(
        absl::StatusCode::kDataLoss, data_dir,
        absl::StrCat(
            "log/ is missing or has no identity file, but ", state_entry + 1,
            " exists; this member has lost its promises and acknowledged writes. If the log "
            "was moved, move it back; never restore it from a backup. Otherwise remove the "
            "member (synodctl member remove), add it again (synodctl member add), and "
            "start it with an empty data directory and --initial-cluster-state=existing"));
  }
  return absl::OkStatus();
}

absl::StatusOr<std::unique_ptr<DataDir>> DataDir::Open(Options options) {
  const std::string path = options.path;
  if (auto created = options.env->CreateDirs(path); !created.ok()) {
    return DataDirError(absl::StatusCode::kPermissionDenied, path, created.message());
  }
  const auto lock_fd = LockDirectory(path);
  if (!lock_fd.ok()) return lock_fd.status();
  std::unique_ptr<DataDir> data_dir(new DataDir(std::move(options), *lock_fd));
  if (auto log_status = CheckLogNotLost(data_dir->options_.env, path); !log_status.ok())
    return log_status;
  if (auto status = data_dir->Load(); !status.ok()) {
    return DataDirError(status.code(), path, status.message());
  }
  return data_dir;
}

DataDir::~DataDir() {
  state_.reset();
  log_.reset();
  close(lock_fd_);
}

absl::Status DataDir::Load() {
  if (auto status = CheckNotDuplicateCluster(options_.env, path()); !status.ok()) return status;
  // Load the log first because it verifies the owner of the directory.
  if (auto status = LoadLog(); !status.ok()) return status;
  if (auto status = LoadState(); !status.ok()) return status;
  const Slot applied = state_->Get()->machine->applied();
  // Quarantined states are not needed if the log is intact and the state covers all truncated
  // slots.
  if (log_->damage().empty() && applied >= log_->State().truncated_through) {
    for (std::string& warning : PruneCorruptStates()) warnings_.push_back(std::move(warning));
  }
  auto values = log_->ReadAbove(applied);
  if (!values.ok()) return values.status();
  auto configurations = LoadConfigurations();
  if (!configurations.ok()) return configurations.status();
  if (auto status = LoadClusterUuid(*configurations); !status.ok()) return status;
  recovered_ = group::Recover(log_->State(), log_->incarnation(), applied,
                              *std::move(configurations), *std::move(values));
  return absl::OkStatus();
}

absl::Status DataDir::LoadLog() {
  storage::AcceptorLogOptions log_options = options_.log;
  log_options.dir = options_.path + "/log";
  log_options.cluster = options_.cluster;
  log_options.node = options_.self;
  log_options.new_incarnation = options_.new_incarnation;
  auto log = storage::AcceptorLog::Open(options_.env, log_options);
  if (!log.ok()) return log.status();
  log_ = *std::move(log);
  for (const std::string& location : log_->damage())
    warnings_.push_back("log corrupt: " + location);
  return absl::OkStatus();
}

absl::Status DataDir::LoadState() {
  auto directories = storage::StateDirectories::Open(options_.env, options_.path);
  if (!directories.ok()) return directories.status();
  directories_ = *std::move(directories);
  auto state = OpenOrReplaceState();
  if (!state.ok()) return state.status();

  switch (storage::ChooseIncomingAction(directories_->incoming(), options_.cluster,
                                        (*state)->machine->applied())) {
    case storage::IncomingAction::kNone:
    case storage::IncomingAction::kResume:
      break;
    case storage::IncomingAction::kDiscard:
      if (auto status = directories_->Discard(); !status.ok()) return status;
      break;
    case storage::IncomingAction::kInstall:
      if (const auto verified =
              OpenVerifiedState(directories_->incoming_dir(), options_.stop_requested);
          !verified.ok()) {
        if (!absl::IsDataLoss(verified.status())) return verified.status();
        warnings_.push_back(
            absl::StrCat("snapshot corrupt: ", verified.status().message(), "; not installed"));
        if (auto status = directories_->Discard(); !status.ok()) return status;
        break;
      }
      state->reset();
      if (auto status = FinishSnapshotInstall(); !status.ok()) return status;
      state = OpenOrReplaceState();
      if (!state.ok()) return state.status();
  }
  state_ = std::make_unique<group::AppliedState>(*std::move(state));
  return absl::OkStatus();
}

absl::Status DataDir::LoadClusterUuid(const paxos::ConfigurationHistory& configurations) {
  const absl::StatusOr<ClusterUuid> recorded = ReadClusterUuid(options_.env, path());
  if (recorded.ok()) {
    cluster_uuid_ = *recorded;
  } else if (absl::IsDataLoss(recorded.status())) {
    warnings_.push_back(absl::StrCat(recorded.status().message(), "; it will be rewritten"));
  } else {
    return recorded.status();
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
  if (auto status = WriteClusterUuid(options_.env, path(), uuid); !status.ok()) return status;
  cluster_uuid_ = uuid;
  return absl::OkStatus();
}

// A corrupt state can be rebuilt from the log and the other members.
absl::StatusOr<std::shared_ptr<group::State>> DataDir::OpenOrReplaceState() {
  const std::string dir = directories_->active_dir();
  auto state = OpenState(dir);
  if (state.ok() || !absl::IsDataLoss(state.status())) return state;
  const auto quarantine_dir = Quarantine(options_.env, options_.path, dir);
  if (!quarantine_dir.ok()) return quarantine_dir.status();
  warnings_.push_back(absl::StrCat("state corrupt: ", state.status().message(), "; moved to ",
                                   *quarantine_dir, " and will be rebuilt"));
  return OpenState(dir);
}

// Prevents a disk with recurring corruption from filling up with copies of the database.
std::vector<std::string> DataDir::PruneCorruptStates() const {
  std::vector<std::string> warnings;
  auto quarantined_states = ListQuarantinedStates(options_.env, options_.path);
  if (!quarantined_states.ok()) return warnings;
  for (; quarantined_states->size() > kMaxQuarantinedStates;
       quarantined_states->erase(quarantined_states->begin())) {
    const std::string& oldest = quarantined_states->begin()->second;
    // A failed removal is retried on the next call.
    if (!storage::RemoveDirectory(options_.env, oldest).ok()) continue;
    warnings.push_back(absl::StrCat(
        "removed ", oldest, "; the current state is intact and newer corrupt copies are retained"));
  }
  return warnings;
}

absl::Status DataDir::FinishSnapshotInstall() {
  const Slot slot = directories_->incoming()->descriptor.slot;
  auto status = log_->TruncateThrough(slot, storage::TruncationKind::kDurable);
  if (status.ok()) status = directories_->Install();
  if (status.ok()) {
    warnings_.push_back(
        absl::StrCat("completed interrupted installation of the snapshot at slot ", slot.value()));
  }
  return status;
}

absl::StatusOr<paxos::ConfigurationHistory> DataDir::LoadConfigurations() const {
  const std::string& stored = state_->Get()->machine->configurations();
  if (!stored.empty()) return paxos::ConfigurationHistory::Parse(stored);
  // An untruncated log contains every change since the initial configuration.
  const bool untruncated = !log_->State().truncated_through;
  if (untruncated && options_.initial_configuration)
    return paxos::ConfigurationHistory(*options_.initial_configuration);
  return paxos::ConfigurationHistory();
}

}  // namespace synod::node
