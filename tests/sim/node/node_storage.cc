#include "tests/sim/node/node_storage.h"

#include <algorithm>

#include "absl/cleanup/cleanup.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/replication/cluster/membership/identity.h"
#include "services/replication/cluster/snapshot/state_recovery.h"
#include "tests/sim/node/repair_checks.h"
#include "tests/sim/world/format.h"

namespace synod::sim {

NodeStorage::NodeStorage(Options options, Random random, World& world, ObservedMachine::Hooks hooks,
                         std::function<Slot(Slot)> map_truncation_slot)
    : options_(std::move(options)),
      incarnation_random_(random.Fork()),
      world_(world),
      coverage_(world.coverage),
      hooks_(std::move(hooks)),
      map_truncation_slot_(std::move(map_truncation_slot)),
      disk_(random.Fork(), world.coverage),
      engine_disk_(std::make_shared<storage::MemoryDisk>(&disk_)) {}

absl::StatusOr<OpenedStorage> NodeStorage::Recover() {
  disk_.StartProcess();
  OpenedStorage opened;
  if (absl::Status status = OpenLog(opened); !status.ok()) return status;
  if (absl::Status status = LoadState(opened); !status.ok()) return status;

  auto recovered =
      cluster::RecoverReplica(*opened.log, *opened.state->Get()->machine, InitialConfiguration());
  if (!recovered.ok()) return recovered.status();
  opened.recovered = *std::move(recovered);
  opened.recovered.contacts = contacts_;  // See SetContacts().
  // A real node also discovers the members that have joined since, or finds them in this state.
  if (const auto quarantined = opened.state->quarantined()) {
    const auto history = paxos::ConfigurationHistory::Parse(quarantined->machine->configurations());
    for (const NodeId id : history.value_or(paxos::ConfigurationHistory()).Members()) {
      if (id != options_.node && std::ranges::count(contacts_, id) == 0)
        opened.recovered.contacts.push_back(id);
    }
  }
  return opened;
}

absl::Status NodeStorage::OpenLog(OpenedStorage& opened) {
  storage::AcceptorLogOptions options;
  options.dir = kLogDir;
  options.cluster = kCluster;
  options.node = options_.node;
  options.segment_bytes = options_.segment_bytes;
  // As on a real node, a value such as the page of a move may need a larger segment.
  options.large_segment_bytes = std::max<uint64_t>(options_.segment_bytes, 96 << 10);
  options.spare_segments = 0;  // Avoids a background thread, because a run is single-threaded.
  options.new_incarnation = incarnation_random_.Next();
  auto log = storage::AcceptorLog::Open(&disk_, options);
  if (log.ok())
    opened.log = std::make_unique<ObservedLog>(*std::move(log), coverage_, options_.bug,
                                               map_truncation_slot_);
  return log.status();
}

absl::Status NodeStorage::LoadState(OpenedStorage& opened) {
  if (absl::Status status = OpenDirectories(opened); !status.ok()) return status;
  const std::optional<storage::IncomingSnapshot>& incoming = opened.directories->incoming();
  if (incoming && incoming->complete) {
    coverage_.Hit(opened.log->State().truncated_through >= incoming->descriptor.slot
                      ? CoveragePoint::kCrashBeforeSwap
                      : CoveragePoint::kCrashBeforeTruncation);
  }
  const int num_corrupt_before = num_corrupt_snapshots_;
  std::vector<std::string> warnings;
  auto state =
      cluster::RecoverState(StateStorageOf(opened), *opened.log, [] { return false; }, warnings);
  // If recovery rejected a snapshot as corrupt, report the state as lost. The node may already have
  // switched to that snapshot before the crash.
  if (num_corrupt_snapshots_ > num_corrupt_before) state_lost_ = true;
  if (!state.ok()) return state.status();
  opened.state = std::make_unique<group::AppliedState>(*std::move(state));
  if (opened.state->Get()->machine->applied() < opened.log->State().truncated_through)
    opened.state->SetQuarantined(OpenQuarantined());
  return absl::OkStatus();
}

absl::Status NodeStorage::OpenDirectories(OpenedStorage& opened) {
  const uint64_t passing_errors = disk_.num_failed_reads();
  auto directories = storage::StateDirectories::Open(&disk_, kDataDir);
  const bool has_bad_sector =
      IsDeviceError(directories.status()) && disk_.num_failed_reads() == passing_errors;
  if (absl::IsDataLoss(directories.status()) || has_bad_sector) {
    // Simulate an operator who follows the instructions in the error message, or who replaces the
    // state because a read error persists.
    coverage_.Hit(CoveragePoint::kStateControlFileCorrupted);
    state_lost_ = true;
    WipeState();
    directories = storage::StateDirectories::Open(&disk_, kDataDir);
  }
  if (directories.ok()) opened.directories = *std::move(directories);
  return directories.status();
}

absl::StatusOr<std::shared_ptr<group::State>> NodeStorage::Open(const std::string& dir) {
  return OpenState(dir, /*is_read_only=*/false);
}

absl::StatusOr<std::shared_ptr<group::State>> NodeStorage::OpenState(const std::string& dir,
                                                                     bool is_read_only) {
  // The in-memory engine takes every failed read of its files for damage, so the whole attempt to
  // open it counts as one read.
  RETURN_IF_ERROR(disk_.DrawReadError(dir));
  const absl::Cleanup resume_errors = [this, errors = disk_.SetReadErrors({})] {
    disk_.SetReadErrors(errors);
  };
  // A real engine creates its directory at once. This one has no files until its first flush.
  if (!is_read_only) RETURN_IF_ERROR(disk_.CreateDirs(dir));
  auto engine = FaultyEngine::Open(world_, engine_disk_, dir);
  if (!engine.ok()) return engine.status();
  if (options_.expects_damage) (*engine)->set_device(&disk_);
  if (options_.bug == Bug::kSkipRewrite)
    (*engine)->set_rewrite_mode(FaultyEngine::RewriteMode::kIgnore);
  kv::StateMachine::Options options{
      .dedup = options_.dedup, .clock = options_.clock, .tolerates_lost_history = is_read_only};
  if (!options_.has_production_sizes) {
    options.cache_bytes = 4096;
    options.max_bucket_keys = 4;
    options.small_delete_bytes = 64;
    options.small_value_threshold = 4;
    options.value_file_bytes = 256;
  }
  auto machine = kv::StateMachine::Open(engine->get(), options);
  if (!machine.ok()) return machine.status();
  auto state = std::make_shared<group::State>();
  state->dir = dir;
  state->engine = *std::move(engine);
  state->machine =
      std::make_unique<ObservedMachine>(*std::move(machine), *state->engine, coverage_, hooks_);
  return state;
}

absl::StatusOr<std::shared_ptr<group::State>> NodeStorage::OpenVerified(const std::string& dir,
                                                                        std::function<bool()>) {
  auto state = Open(dir);
  if (state.ok() && FaultyEngine::Of(**state).has_damaged_table())
    state = absl::DataLossError("the snapshot has a damaged table");
  if (absl::IsDataLoss(state.status())) {
    coverage_.Hit(CoveragePoint::kCorruptSnapshotRejected);
    ++num_corrupt_snapshots_;
  }
  if (!state.ok()) return state;
  if (!ListDamagedValues(**state).empty()) coverage_.Hit(CoveragePoint::kSnapshotHadDamagedValue);
  if (options_.bug == Bug::kInstallDamagedValues) {
    FaultyEngine& engine = FaultyEngine::Of(**state);
    engine.set_rewrite_mode(FaultyEngine::RewriteMode::kIgnore);
    Random random(options_.node.value());
    for (const auto& [id, address] : engine.ListValues(/*include_history=*/true)) {
      if (random.Chance(0.1)) engine.DamageValue(address, random);
    }
  }
  verified_state_ = *state;
  return state;
}

absl::StatusOr<std::string> NodeStorage::Quarantine(const std::string& dir) {
  coverage_.Hit(CoveragePoint::kStateCorrupted);
  state_lost_ = true;
  if (auto status = storage::RemoveDirectory(&disk_, dir); !status.ok()) return status;
  quarantine_dirs_.insert(quarantine_dirs_.begin(), Concat("quarantine-", quarantine_dirs_.size()));
  FaultyEngine::CopyUnmarked(*engine_disk_, dir, quarantine_dirs_.front());
  engine_disk_->Remove(dir);
  return quarantine_dirs_.front();
}

std::shared_ptr<group::State> NodeStorage::OpenQuarantined() {
  for (const std::string& dir : quarantine_dirs_) {
    const auto state = OpenState(dir, /*is_read_only=*/true);
    if (state.ok() && !(*state)->machine->configurations().empty()) return *state;
  }
  return nullptr;
}

std::optional<paxos::Configuration> NodeStorage::InitialConfiguration() const {
  if (options_.voters.empty()) return std::nullopt;
  cluster::Identity identity;
  for (const NodeId voter : options_.voters) {
    identity.members.push_back({voter, Concat("n", voter), {Concat("http://n", voter, ":1")}});
  }
  return cluster::InitialConfiguration(identity);
}

void NodeStorage::Wipe() {
  disk_.Wipe();
  engine_disk_ = std::make_shared<storage::MemoryDisk>(&disk_);
}

void NodeStorage::WipeState() {
  disk_.WipeUnder(kDataDir);
  engine_disk_ = std::make_shared<storage::MemoryDisk>(&disk_);
}

}  // namespace synod::sim
