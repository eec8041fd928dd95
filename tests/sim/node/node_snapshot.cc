// Snapshot handling for the simulated node. The production snapshot receiver does the work, one
// step at a time. The code in this file simulates the disk latency of each step, injects faults
// between steps, and reports each installed snapshot to the observer, which checks the invariants.
#include <utility>

#include "absl/strings/match.h"
#include "tests/sim/node/node.h"
#include "tests/sim/node/repair_checks.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

std::string SnapshotsDir() {
  return Concat(kDataDir, "/snapshots");
}

}  // namespace

void Node::StartSnapshotStore() {
  volatile_state_->snapshots = std::make_unique<group::SnapshotStore>(
      group::SnapshotStore::Options{SnapshotsDir(), kCluster, options_.snapshot.chunk_bytes,
                                    options_.snapshot.idle_timeout, options_.snapshot.idle_timeout},
      &storage_.disk(),
      [this](const std::string& dir) -> absl::StatusOr<Slot> {
        if (volatile_state_->is_applier_blocked)
          return absl::UnavailableError("the applier is blocked");
        const bool has_bug = IsInjected(Bug::kMixedSnapshot) || IsInjected(Bug::kLossySnapshot);
        return has_bug ? WriteFaultyCheckpoint(dir) : replica_group().applier().Checkpoint(dir);
      },
      &clock_);
  RemoveIdleSnapshots();
}

void Node::RemoveIdleSnapshots() {
  volatile_state_->snapshots->RemoveIdle();
  process_.After(options_.snapshot.idle_timeout / 4, [this] { RemoveIdleSnapshots(); });
}

void Node::BeforeSnapshotStep() {
  InstallProgress& install = volatile_state_->install;
  if (std::exchange(install.is_syncing, false)) storage_.disk().Settle();  // Finish pending I/O.
  install.step = snapshot_step();
  if (install.step != SnapshotStep::kVerify && install.step != SnapshotStep::kReplaceState) return;

  const Slot slot = volatile_state_->storage.directories->incoming()->descriptor.slot;
  if (install.step == SnapshotStep::kVerify) {
    world_.Record(id(), "fetched", {{"slot", slot.value()}});
    if (applied() >= slot) world_.coverage.Hit(CoveragePoint::kSnapshotObsolete);
    if (applied() > slot && IsInjected(Bug::kInstallOlderSnapshot)) InstallObsoleteSnapshot();
    return;
  }
  world_.Record(id(), "install", {{"slot", slot.value()}});
  observer_.OnInstalled(id(), slot);
  observer_.OnDurableState(id(), slot);
  installed_snapshot_slot_ = slot;
  if (FaultyEngine::Of(state()).has_damaged_table())
    world_.coverage.Hit(CoveragePoint::kDamagedStateReplaced);
  // Simulate a read that keeps using the old state for a while.
  install.old_state = volatile_state_->storage.state->Get();
  process_.After(DrawDuration(snapshot_random_, options_.snapshot.read_drain_time),
                 [this] { volatile_state_->install.old_state.reset(); });
}

absl::Duration Node::AfterSnapshotStep() {
  const SnapshotStep previous_step = volatile_state_->install.step;
  const SnapshotStep next_step = snapshot_step();
  if (next_step == SnapshotStep::kIdle) volatile_state_->install.num_streams_opened = 0;
  if (previous_step == SnapshotStep::kDownload && next_step == SnapshotStep::kVerify) {
    return StartSnapshotSync(SnapshotStage::kDownloaded);
  }
  if (previous_step == SnapshotStep::kVerify && next_step == SnapshotStep::kTruncateLog) {
    const std::string damage = FindRepairableDamage(*storage_.verified_state(), {&state()});
    if (!damage.empty())
      world_.verdict.Fail(Concat("R3: node ", id(), " replaces good data with ", damage));
  }
  // The directories have been swapped, or a rejected snapshot has been discarded.
  if (previous_step != SnapshotStep::kDownload && next_step == SnapshotStep::kFinish) {
    return StartSnapshotSync(SnapshotStage::kSwapped);
  }
  return absl::ZeroDuration();
}

absl::Duration Node::StartSnapshotSync(SnapshotStage stage) {
  const absl::Duration latency =
      DrawDuration(snapshot_random_, options_.sync_latency * disk_slowdown_);
  process_.After(latency / 2, [this, stage] { RunSnapshotHook(stage); });
  if (IsInjected(Bug::kInstallSnapshotBeforeSync)) return absl::ZeroDuration();
  volatile_state_->install.is_syncing = true;
  return latency;
}

void Node::RunSnapshotHook(SnapshotStage stage) {
  std::function<bool()>& armed_hook = snapshot_hooks_[static_cast<size_t>(stage)];
  if (!armed_hook) return;
  const std::function<bool()> hook = std::exchange(armed_hook, nullptr);
  if (!hook()) armed_hook = hook;  // A hook that returns false stays armed.
}

std::string Node::CorruptState(Damage damage, Random random, const std::string& root) {
  std::string location = storage_.disk().CorruptUnder(damage, root, random);
  state_corrupted_since_open_ =
      state_corrupted_since_open_ ||
      (!location.empty() && !absl::StartsWith(location, SnapshotsDir() + "/"));
  return location;
}

std::string Node::CorruptSnapshot(SnapshotStage stage, Damage damage, Random random) {
  const storage::StateDirectories& directories = *volatile_state_->storage.directories;
  std::string dir = directories.incoming_dir();
  if (stage == SnapshotStage::kSent) dir = SnapshotsDir();
  if (stage == SnapshotStage::kSwapped)
    return CorruptState(damage, random, directories.active_dir());
  return storage_.disk().CorruptUnder(damage, dir, random);
}

// Checks invariant S1 (docs/internals/testing.md): the log has been truncated up to and including
// the slot of the installed snapshot.
void Node::CheckLogTruncation() {
  const Slot truncated_through = volatile_state_->storage.log->State().truncated_through;
  if (volatile_state_->storage.state->Get()->machine->applied() >= installed_snapshot_slot_ &&
      truncated_through < installed_snapshot_slot_) {
    world_.verdict.Fail(Concat("S1: node ", id(), " has installed a snapshot at slot ",
                               installed_snapshot_slot_,
                               ", but its log is truncated only through slot ", truncated_through));
  }
}

}  // namespace synod::sim
