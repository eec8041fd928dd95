#include "tests/sim/node/observed_core.h"

#include <algorithm>
#include <iterator>

namespace synod::sim {
namespace {

template <class T>
void PutFirst(std::vector<T>& all, std::vector<T>& first) {
  all.insert(all.begin(), std::make_move_iterator(first.begin()),
             std::make_move_iterator(first.end()));
  first.clear();
}

}  // namespace

void ObservedCore::Step(paxos::Message message) {
  if (identity_.bug != Bug::kNone) BendReceived(message);
  around_.spotter.OnReceive(message);
  around_.world.Note(identity_.node, "receive",
                     {{"from", message.from.value()}, {"kind", message.body.index()}});
  core_->Step(std::move(message));
}

paxos::Admission ObservedCore::Propose(paxos::Command command) {
  if (Injected(Bug::kEndWithoutBallot)) ForgetBallot(command);
  if (Injected(Bug::kExpireAnyGrant)) ForgetGrant(command);
  around_.observer.OnProposed(command);
  if (Injected(Bug::kProposeTwice)) core_->Propose(command);
  return core_->Propose(std::move(command));
}

void ObservedCore::Installed(Slot slot, paxos::ConfigurationHistory configurations) {
  around_.observer.OnJump(identity_.node, slot);
  const Slot known = status().configuration_slot;
  core_->Installed(Injected(Bug::kInstallTooFar) ? slot.next() : slot, std::move(configurations));
  if (status().configuration_slot != known) {
    around_.world.coverage.Saw(Situation::kSnapshotOfConfigurations);
  }
}

bool ObservedCore::HasReady() const {
  return core_->HasReady() || !forged_.records.empty() || !forged_.messages.empty();
}

paxos::Ready ObservedCore::TakeReady() {
  paxos::Ready ready = core_->TakeReady();
  Notice(status());
  if (identity_.bug != Bug::kNone) BendReady(ready);
  for (const paxos::ChosenValue& chosen : ready.chosen) {
    around_.observer.OnHandedOut(identity_.node, chosen);
  }
  if (identity_.bug != Bug::kNone) BendChosen(ready.chosen);
  PutFirst(ready.records, forged_.records);
  PutFirst(ready.messages, forged_.messages);
  PutFirst(ready.messages_after_sync, forged_.messages_after_sync);
  around_.observer.OnLogged(identity_.node, ready.records);
  return ready;
}

void ObservedCore::Notice(const paxos::ReplicaStatus& status) {
  around_.spotter.OnStatus(identity_.node, status, identity_.election_ticks);
  if (status.role != paxos::Role::kLeader || status.leader_ballot == led_) return;
  led_ = status.leader_ballot;
  around_.observer.OnLeader(identity_.node, identity_.life, led_);
}

}  // namespace synod::sim
