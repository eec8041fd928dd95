#include "tests/sim/node/node_storage.h"

#include "services/group/recovery.h"
#include "tests/support/configuration_of.h"
#include "tests/support/memory_engine.h"

namespace synod::sim {

NodeStorage::NodeStorage(Options options, Random random, Coverage& coverage,
                         ObservedMachine::Hooks hooks,
                         std::function<Slot(Slot)> map_truncation_slot)
    : options_(std::move(options)),
      incarnation_random_(random.Fork()),
      coverage_(coverage),
      hooks_(std::move(hooks)),
      map_truncation_slot_(std::move(map_truncation_slot)),
      disk_(random.Fork(), coverage),
      engine_disk_(std::make_shared<storage::MemoryDisk>(&disk_)) {}

absl::StatusOr<OpenedStorage> NodeStorage::Open() {
  disk_.StartProcess();
  OpenedStorage opened;
  if (absl::Status status = OpenLog(opened); !status.ok()) return status;
  if (absl::Status status = LoadState(opened); !status.ok()) return status;

  const Slot applied = opened.state->Get()->machine->applied();
  auto configurations = Configurations(opened);
  if (!configurations.ok()) return configurations.status();
  auto values = opened.log->ReadAbove(applied);
  if (!values.ok()) return values.status();
  opened.recovered = group::Recover(opened.log->State(), opened.log->incarnation(), applied,
                                    *std::move(configurations), *std::move(values));
  opened.recovered.contacts = contacts_;
  return opened;
}

absl::Status NodeStorage::OpenLog(OpenedStorage& opened) {
  storage::AcceptorLogOptions options;
  options.dir = kLogDir;
  options.cluster = kCluster;
  options.node = options_.node;
  options.segment_bytes = options_.segment_bytes;
  options.spare_segments = 0;  // Avoids a background thread, because a run is single-threaded.
  options.new_incarnation = incarnation_random_.Next();
  auto log = storage::AcceptorLog::Open(&disk_, options);
  if (log.ok())
    opened.log = std::make_unique<ObservedLog>(*std::move(log), coverage_, map_truncation_slot_);
  return log.status();
}

absl::Status NodeStorage::LoadState(OpenedStorage& opened) {
  if (absl::Status status = OpenDirectories(opened); !status.ok()) return status;
  auto state = OpenOrReplaceState(opened);
  if (!state.ok()) return state.status();
  const Slot applied = (*state)->machine->applied();
  opened.state = std::make_unique<group::AppliedState>(*std::move(state));
  switch (storage::ChooseIncomingAction(opened.directories->incoming(), kCluster, applied)) {
    case storage::IncomingAction::kNone:
    case storage::IncomingAction::kResume:
      return absl::OkStatus();
    case storage::IncomingAction::kDiscard:
      return opened.directories->Discard();
    case storage::IncomingAction::kInstall:
      return FinishInstalling(opened);
  }
  return absl::OkStatus();
}

absl::Status NodeStorage::OpenDirectories(OpenedStorage& opened) {
  auto directories = storage::StateDirectories::Open(&disk_, kDataDir);
  if (absl::IsDataLoss(directories.status())) {
    // Simulate an operator who follows the instructions in the error message.
    coverage_.Hit(CoveragePoint::kStateControlDamaged);
    state_lost_ = true;
    LoseState();
    directories = storage::StateDirectories::Open(&disk_, kDataDir);
  }
  if (directories.ok()) opened.directories = *std::move(directories);
  return directories.status();
}

absl::StatusOr<std::shared_ptr<group::State>> NodeStorage::OpenStateIn(
    const std::string& dir) const {
  auto engine = storage::OpenMemoryEngine(engine_disk_, dir);
  if (!engine.ok()) return engine.status();
  // Use small limits, so that even a few keys and short values produce multiple buckets and
  // separately stored values.
  auto machine = kv::StateMachine::Open(engine->get(), {.cache_bytes = 4096,
                                                        .max_bucket_keys = 4,
                                                        .large_value_threshold = 8,
                                                        .dedup = options_.dedup});
  if (!machine.ok()) return machine.status();
  auto state = std::make_shared<group::State>();
  state->dir = dir;
  state->engine = *std::move(engine);
  state->machine = std::make_unique<ObservedMachine>(*std::move(machine), hooks_);
  return state;
}

// Replaces a corrupt state with an empty state, which is then rebuilt from the log and from other
// members.
absl::StatusOr<std::shared_ptr<group::State>> NodeStorage::OpenOrReplaceState(
    OpenedStorage& opened) {
  const std::string dir = opened.directories->active_dir();
  auto state = OpenStateIn(dir);
  if (!absl::IsDataLoss(state.status())) return state;
  coverage_.Hit(CoveragePoint::kStateDamaged);
  state_lost_ = true;
  if (auto status = storage::RemoveDirectory(&disk_, dir); !status.ok()) return status;
  return OpenStateIn(dir);
}

absl::Status NodeStorage::FinishInstalling(OpenedStorage& opened) {
  const Slot slot = opened.directories->incoming()->descriptor.slot;
  const bool truncated = opened.log->State().truncated_through >= slot;
  coverage_.Hit(truncated ? CoveragePoint::kCrashBeforeSwap
                          : CoveragePoint::kCrashBeforeTruncation);
  absl::Status status = opened.log->TruncateThrough(slot, storage::TruncationKind::kDurable);
  if (status.ok()) status = SwapDirectories(opened);
  if (!status.ok()) return status;
  auto state = OpenOrReplaceState(opened);
  if (!state.ok()) return state.status();
  state_lost_ = state_lost_ || (*state)->machine->applied() < slot;
  opened.state = std::make_unique<group::AppliedState>(*std::move(state));
  return absl::OkStatus();
}

absl::StatusOr<paxos::ConfigurationHistory> NodeStorage::Configurations(
    const OpenedStorage& opened) const {
  const std::string& stored = opened.state->Get()->machine->configurations();
  if (!stored.empty()) return paxos::ConfigurationHistory::Parse(stored);
  // Unless the log was truncated, it contains every change to the initial configuration.
  const bool log_is_complete = !opened.log->State().truncated_through;
  if (!log_is_complete || options_.voters.empty()) return paxos::ConfigurationHistory();
  return paxos::ConfigurationHistory(testing::ConfigurationOf(options_.voters));
}

absl::StatusOr<std::shared_ptr<group::State>> NodeStorage::OpenIncoming(
    const OpenedStorage& opened) const {
  auto state = OpenStateIn(opened.directories->incoming_dir());
  if (state.ok() &&
      (*state)->machine->applied() != opened.directories->incoming()->descriptor.slot) {
    return absl::DataLossError("applied slot does not match the snapshot descriptor");
  }
  return state;
}

absl::Status NodeStorage::SwapDirectories(OpenedStorage& opened) const {
  const std::string old_dir = opened.directories->active_dir();
  absl::Status status = opened.directories->Install();
  if (status.ok()) engine_disk_->Remove(old_dir);
  return status;
}

void NodeStorage::Wipe() {
  disk_.Wipe();
  engine_disk_ = std::make_shared<storage::MemoryDisk>(&disk_);
}

void NodeStorage::LoseState() {
  disk_.WipeUnder(kDataDir);
  engine_disk_ = std::make_shared<storage::MemoryDisk>(&disk_);
}

}  // namespace synod::sim
