// The environment of the production StateMerger on a simulated node, and rule R4 (docs/testing.md).
#include <limits>
#include <map>
#include <string>

#include "tests/sim/node/node.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// Long enough for other faults, compactions and other merges to overlap with a merge.
constexpr absl::Duration kMeanMergeStepTime = absl::Milliseconds(100);

// Returns all records except for the state record, which is local to a replica.
auto ListRecords(const kv::ReadView& view, kv::RecordCursor cursor) {
  std::map<std::string, std::string> records;
  while (!cursor.is_done()) {
    const kv::RecordPage page = view.ReadRecords(cursor, std::numeric_limits<size_t>::max());
    if (page.next_key <= cursor.next_key) break;
    records.insert(page.records.begin(), page.records.end());
    cursor.next_key = page.next_key;
  }
  records.erase(char{kv::kMetaSection} + std::string(kv::kStateKey));
  return records;
}

bool HaveSameContents(const kv::ReadView& original, const kv::ReadView& merged) {
  kv::RecordCursor cursor = merged.NewRecordCursor();
  // The records of deletes at the compaction revision depend on the replica's buckets.
  if (cursor.compact_revision > 0) cursor.DropHistory(cursor.compact_revision);
  if (original.applied() != merged.applied() || original.revision() != merged.revision() ||
      ListRecords(original, cursor) != ListRecords(merged, cursor))
    return false;
  if (merged.lost_revision() > original.lost_revision()) return true;
  const auto expected = original.Hash(0, {[] { return false; }});
  const auto actual = merged.Hash(0, {[] { return false; }});
  return expected.error == kv::Error::kNone && actual.error == kv::Error::kNone &&
         expected.response.hash == actual.response.hash;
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
  if (cursor.scope == kv::RecordCursor::Scope::kUnprovenPage)
    world_.coverage.Hit(CoveragePoint::kMergeUsedLaggingPeer);
  world_.coverage.Hit(peer.NewestState().get() == &peer.state()
                          ? CoveragePoint::kMergeUsedPeer
                          : CoveragePoint::kMergeUsedQuarantinedPeer);
  if (IsInjected(Bug::kMergeSkipsRecord)) records.pop_back();
  return copy;
}

void Node::OnMergeStep(MergeStep step) {
  if (!running()) return;
  world_.Record(id(), "merge", {{"step", static_cast<uint64_t>(step)}});
  // A merge that drops history starts again from the same view.
  if (step == MergeStep::kStart && volatile_state_->merge_view == nullptr) {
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
  if (merged->machine->View()->lost_revision() > expected->lost_revision())
    world_.coverage.Hit(CoveragePoint::kMergeDroppedHistory);
  if (!HaveSameContents(*expected, *merged->machine->View()))
    world_.verdict.Fail(Concat("R4: node ", id(), " merged a state that differs from its own"));
  FaultyEngine::Of(*source).set_hides_damage(false);
}

}  // namespace synod::sim
