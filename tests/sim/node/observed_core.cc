#include "tests/sim/node/observed_core.h"

#include <algorithm>
#include <iterator>

#include "services/store/kv/command/command.h"

namespace synod::sim {
namespace {

template <class T>
void Prepend(std::vector<T>& target, std::vector<T>& source) {
  target.insert(target.begin(), std::make_move_iterator(source.begin()),
                std::make_move_iterator(source.end()));
  source.clear();
}

}  // namespace

void ObservedCore::Step(paxos::Message message) {
  if (identity_.bug != Bug::kNone) InjectReceiveBugs(message);
  deps_.coverage_tracker.OnReceive(message);
  deps_.world.Record(identity_.node, "receive",
                     {{"from", message.from.value()}, {"kind", message.body.index()}});
  core_->Step(std::move(message));
}

paxos::Admission ObservedCore::Propose(paxos::Command command) {
  if (IsInjected(Bug::kRevokeWithoutBallot)) StripBallotFromRevocation(command);
  if (IsInjected(Bug::kRevokeWithoutGrantId)) StripGrantIdFromRevocation(command);
  if (IsInjected(Bug::kPurgeBeforeCompaction)) SkipMovedPhase(command);
  deps_.observer.OnProposed(command);
  if (const auto decoded = kv::DecodeCommand(command.payload);
      decoded.ok() && std::holds_alternative<kv::LeaseCheckpointRequest>(decoded->request)) {
    last_checkpoint_ = command.id;
  }
  if (IsInjected(Bug::kProposeTwice)) core_->Propose(command);
  return core_->Propose(std::move(command));
}

void ObservedCore::OnSnapshotInstalled(Slot slot, paxos::ConfigurationHistory configurations) {
  deps_.world.coverage.Hit(CoveragePoint::kSnapshotInstalled);
  deps_.observer.OnSkipToSnapshot(identity_.node, slot);
  const Slot previous_configuration_slot = status().configuration_slot;
  core_->OnSnapshotInstalled(IsInjected(Bug::kOverstateSnapshotSlot) ? slot.next() : slot,
                             std::move(configurations));
  if (status().configuration_slot != previous_configuration_slot) {
    deps_.world.coverage.Hit(CoveragePoint::kSnapshotWithNewConfiguration);
  }
}

void ObservedCore::OnSnapshotFetchFailed() {
  deps_.world.coverage.Hit(CoveragePoint::kFetchFailed);
  core_->OnSnapshotFetchFailed();
}

bool ObservedCore::HasReady() const {
  return core_->HasReady() || !forged_output_.records.empty() || !forged_output_.messages.empty();
}

paxos::Ready ObservedCore::TakeReady() {
  paxos::Ready ready = core_->TakeReady();
  ReportStatus(status());
  if (identity_.bug != Bug::kNone) InjectReadyBugs(ready);
  for (const paxos::ChosenValue& chosen : ready.chosen) {
    deps_.observer.OnDelivered(identity_.node, chosen);
  }
  if (identity_.bug != Bug::kNone) InjectChosenBugs(ready.chosen);
  Prepend(ready.records, forged_output_.records);
  Prepend(ready.messages, forged_output_.messages);
  Prepend(ready.messages_after_sync, forged_output_.messages_after_sync);
  deps_.observer.OnLogged(identity_.node, ready.records);
  return ready;
}

void ObservedCore::ReportStatus(const paxos::ReplicaStatus& status) {
  deps_.coverage_tracker.OnStatus(identity_.node, status, identity_.election_ticks);
  if (status.role != paxos::Role::kLeader || status.leader_ballot == last_leader_ballot_) return;
  if (last_leader_ballot_ && last_checkpoint_ && !deps_.observer.IsChosen(*last_checkpoint_))
    deps_.world.coverage.Hit(CoveragePoint::kReelectedAfterLostCheckpoint);
  last_leader_ballot_ = status.leader_ballot;
  deps_.observer.OnLeader(identity_.node, identity_.boot_id, last_leader_ballot_);
}

}  // namespace synod::sim
