// The environment of the production StateMerger on a simulated node, and rule R4 (docs/testing.md).
#include <limits>

#include "tests/sim/node/node.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// Long enough for other faults, compactions and other merges to overlap with a merge.
constexpr absl::Duration kMeanMergeStepTime = absl::Milliseconds(100);

bool HaveSameContents(const kv::ReadView& a, const kv::ReadView& b) {
  const auto hash_a = a.Hash(0, {[] { return false; }});
  const auto hash_b = b.Hash(0, {[] { return false; }});
  const auto read_metadata = [](const kv::ReadView& view) {
    return view.ReadRecords({.applied = view.applied()}, std::numeric_limits<size_t>::max())
        .records;
  };
  return hash_a.error == kv::Error::kNone && hash_b.error == kv::Error::kNone &&
         hash_a.response.hash == hash_b.response.hash && read_metadata(a) == read_metadata(b);
}

}  // namespace

std::shared_ptr<group::State> Node::NewestState() const {
  const group::AppliedState& states = *volatile_state_->storage.state;
  return states.quarantined() != nullptr ? states.quarantined() : states.Get();
}

bool Node::NeedsNewState() const {
  return FaultyEngine::Of(state()).has_damaged_table() || applied() < truncated_through();
}

absl::StatusOr<cluster::RecordCopy> Node::FetchRecords(NodeId peer_id,
                                                       const kv::RecordCursor& cursor,
                                                       absl::Duration timeout) {
  const Node& peer = NodeOf(peer_id);
  if (!CanCall(peer, timeout)) return absl::UnavailableError("no response");
  cluster::RecordCopy copy = peer.volatile_state_->member->CopyRecords(cursor);
  if (cursor.applied) peer.volatile_state_->served_state = peer.NewestState();
  if (cursor.next_key.empty()) return copy;
  auto& records = copy.page.records;
  world_.Record(id(), "fetch-records", {{"peer", peer_id.value()}, {"count", records.size()}});
  if (records.empty()) return copy;
  world_.coverage.Hit(peer.NewestState().get() == &peer.state()
                          ? CoveragePoint::kMergeUsedPeer
                          : CoveragePoint::kMergeUsedQuarantinedPeer);
  if (IsInjected(Bug::kMergeSkipsRecord)) records.pop_back();
  return copy;
}

void Node::OnMergeStep(MergeStep step) {
  if (!running()) return;
  world_.Record(id(), "merge", {{"step", static_cast<uint64_t>(step)}});
  if (step == MergeStep::kStart) {
    volatile_state_->merge_view = volatile_state_->storage.state->NewestView();
    volatile_state_->merge_source = NewestState();
  }
  if (step == MergeStep::kBeforeCommit) CheckMergedState();
  if (step == MergeStep::kAfterInstall) world_.coverage.Hit(CoveragePoint::kMergedStateInstalled);
  if (step == MergeStep::kCopyOrVerify && repair_random_.Chance(0.8)) return;  // The step repeats.
  if (merge_crashes_.erase(step) == 0) return;
  world_.coverage.Hit(static_cast<CoveragePoint>(
      static_cast<int>(CoveragePoint::kCrashAtMergeStart) + static_cast<int>(step)));
  ExitAndRestart();
  // The interrupted code is still on the stack, and must not change the disk.
  if (repair_random_.Chance(0.5)) {
    storage_.disk().LosePower();
  } else {
    storage_.disk().KillProcess();
  }
}

absl::Duration Node::AfterMaintenanceStep() {
  if (!running() || volatile_state_->merge_source == nullptr) return absl::ZeroDuration();
  if (volatile_state_->member->is_merging()) {
    OnMergeStep(MergeStep::kCopyOrVerify);
    return DrawDuration(repair_random_, kMeanMergeStepTime);
  }
  world_.Record(id(), "merge-abandoned", {});
  world_.coverage.Hit(CoveragePoint::kMergeAbandoned);
  volatile_state_->merge_view.reset();
  volatile_state_->merge_source.reset();
  return absl::ZeroDuration();
}

void Node::CheckMergedState() {
  const auto source = std::move(volatile_state_->merge_source);
  const auto expected = std::move(volatile_state_->merge_view);
  world_.coverage.Hit(source.get() == &state() ? CoveragePoint::kActiveStateMerged
                                               : CoveragePoint::kQuarantinedStateMerged);
  const auto open = [this] {
    return storage_.OpenState(kIncompleteMergeDir, /*is_read_only=*/false).value_or(nullptr);
  };
  std::shared_ptr<group::State> merged = open();
  if (merged == nullptr) return world_.verdict.Fail("R4: a merged state cannot be opened");
  FaultyEngine::Of(*source).set_hides_damage(true);
  FaultyEngine& engine = FaultyEngine::Of(*merged);
  for (const auto& [version, address] : engine.ListValues(/*include_history=*/true)) {
    if (storage::ParseValueRecord(address, engine.ReadValues(address).value_or("")).ok()) continue;
    const auto original = expected->ReadVersion(version, /*repair=*/false);
    if (!original.ok()) continue;
    world_.coverage.Hit(CoveragePoint::kMergeKeptLostValue);
    engine.AdoptLostValue(address, *original);  // Subjects the value to rules R1 to R3.
  }
  merged = open();
  FaultyEngine::Of(*merged).set_hides_damage(true);
  if (!HaveSameContents(*expected, *merged->machine->View()))
    world_.verdict.Fail(Concat("R4: node ", id(), " merged a state that differs from its own"));
  FaultyEngine::Of(*source).set_hides_damage(false);
}

}  // namespace synod::sim
