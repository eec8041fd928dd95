#include "services/paxos/proposer.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace synod::paxos {

Proposer::Proposer(const ConfigurationHistory* configurations, Ballot ballot, uint64_t window,
                   size_t window_bytes)
    : configurations_(configurations),
      ballot_(ballot),
      window_(window),
      window_bytes_(window_bytes) {}

bool Proposer::OnPromise(NodeId from, const Promise& promise, Slot chosen_through) {
  const bool is_needed =
      !is_leader_ || !promises_.AreAllComplete() ||
      !configurations_->IsQuorumInAllConfigurations(promises_.promised_by(), chosen_through);
  // Ignore a promise that is not needed. Its only effect would be to revive values that were never
  // chosen.
  if (!is_needed || promise.reported_above > std::max(promise.chosen_through, chosen_through)) {
    return false;
  }
  promises_.Add(from, promise);
  const bool was_candidate = !is_leader_;
  if (was_candidate &&
      !configurations_->IsQuorumInAllConfigurations(promises_.promised_by(), chosen_through)) {
    return false;
  }
  is_leader_ = true;
  const Slot max_chosen_through = promises_.max_chosen_through();
  SkipTo(std::max(max_chosen_through, chosen_through).next());
  promises_.DiscardThrough(Slot(next_slot_.value() - 1));
  const Slot barrier = std::max(max_chosen_through, promises_.last_voted_slot()).next();
  // The barrier (see proposer.h) must be proposed at this ballot, even if `chosen_through` has
  // advanced since the Prepare. Once this node is the leader, the barrier moves only if a late
  // promise reports votes in slots that the leader has not reached yet.
  if (was_candidate || barrier > next_slot_) barrier_ = std::max({barrier_, barrier, next_slot_});
  return was_candidate;
}

std::vector<NodeId> Proposer::VotersToPrepare(Slot chosen_through) const {
  if (is_leader_ && promises_.AreAllComplete() &&
      configurations_->IsQuorumInAllConfigurations(promises_.promised_by(), chosen_through)) {
    return {};
  }
  const bool lacks_complete_quorum = is_leader_ && !HasQuorumForNextSlot();
  std::vector<NodeId> voters_to_prepare = configurations_->MembersAfterSlot(chosen_through);
  std::erase_if(voters_to_prepare, [&](NodeId node) {
    const bool is_incomplete =
        lacks_complete_quorum && promises_.HasUnreportedVotes(node, next_slot_);
    return (promises_.promised_by().Has(node) && !is_incomplete) ||
           !configurations_->IsVoterAfterSlot(node, chosen_through);
  });
  return voters_to_prepare;
}

bool Proposer::HasQuorumForNextSlot() const {
  return promises_.HasQuorumOfCompletePromises(configurations_->At(next_slot_), next_slot_);
}

bool Proposer::IsRecoveryComplete(Slot chosen_through) const {
  if (!is_leader_ || chosen_through < std::max(barrier_, max_chosen_through())) return false;
  return std::all_of(configurations_->EpochOfNextSlot(chosen_through), configurations_->end(),
                     [&](const ConfigurationHistory::Epoch& epoch) {
                       return promises_.HasQuorumOfCompletePromises(
                           *epoch.configuration, std::max(next_slot_, epoch.effective_from));
                     });
}

bool Proposer::CanPropose(Slot chosen_through) const {
  // The pipelining window starts at this node's `chosen_through`, even if a promise reported a
  // higher one. The reason is that this node must vote for every value that it proposes, and the
  // local acceptor does not vote in slots far beyond `chosen_through`.
  return is_leader_ && next_slot_ <= chosen_through + window_ && in_flight_bytes_ < window_bytes_ &&
         HasQuorumForNextSlot();
}

Accept Proposer::Repropose(Slot chosen_through, uint64_t now) {
  SYNOD_CHECK(MustRepropose() && CanPropose(chosen_through)) << "slot=" << next_slot_;
  const Value* recovered_value = promises_.ValueToPropose(next_slot_);
  const Value value = recovered_value == nullptr ? Value() : *recovered_value;
  promises_.DiscardThrough(next_slot_);
  return StartProposal(value, chosen_through, now);
}

Accept Proposer::Propose(Value value, Slot chosen_through, uint64_t now) {
  SYNOD_CHECK(!MustRepropose() && CanPropose(chosen_through)) << "slot=" << next_slot_;
  return StartProposal(std::move(value), chosen_through, now);
}

Accept Proposer::StartProposal(Value value, Slot chosen_through, uint64_t now) {
  const Slot slot = next_slot_;
  ++next_slot_;
  in_flight_bytes_ += value.bytes().size();
  const bool is_new = in_flight_.try_emplace(slot, InFlightProposal{value, Tally(), now}).second;
  SYNOD_CHECK(is_new) << "slot=" << slot << " was proposed twice";
  return {ballot_, slot, std::move(value), chosen_through};
}

bool Proposer::HasCommandsInFlight() const {
  return std::any_of(in_flight_.begin(), in_flight_.end(),
                     [](const auto& proposal) { return !proposal.second.value.is_no_op(); });
}

bool Proposer::HasProposalThrough(Slot slot) const {
  return !in_flight_.empty() && in_flight_.begin()->first <= slot;
}

bool Proposer::IsOverruledBy(const ChosenValue& chosen) const {
  const auto proposal = in_flight_.find(chosen.slot);
  return proposal != in_flight_.end() && !(proposal->second.value == chosen.value);
}

std::optional<ChosenValue> Proposer::OnAccepted(NodeId from, Slot slot) {
  const auto it = in_flight_.find(slot);
  if (it == in_flight_.end()) return std::nullopt;
  it->second.accepted_by.Add(from);
  if (!it->second.accepted_by.IsQuorum(configurations_->At(slot))) return std::nullopt;
  ChosenValue chosen{slot, it->second.value};
  EraseInFlight(it);
  return chosen;
}

void Proposer::DiscardThrough(Slot chosen_through) {
  auto it = in_flight_.begin();
  while (it != in_flight_.end() && it->first <= chosen_through) it = EraseInFlight(it);
  SkipTo(chosen_through.next());
  promises_.DiscardThrough(chosen_through);
}

// Skips the slots before `next`, which are already chosen. If a promise reported votes lost to log
// corruption, another leader may have filled the barrier's slot before this leader could propose
// anything there. The barrier then moves to `next`, because this leader must propose the barrier
// itself, backed by a quorum of promises that omit no votes in that slot.
void Proposer::SkipTo(Slot next) {
  if (next <= next_slot_) return;
  if (is_leader_ && next_slot_ <= barrier_ && barrier_ < next) barrier_ = next;
  next_slot_ = next;
}

std::map<Slot, Proposer::InFlightProposal>::iterator Proposer::EraseInFlight(
    std::map<Slot, InFlightProposal>::iterator it) {
  in_flight_bytes_ -= it->second.value.bytes().size();
  return in_flight_.erase(it);
}

std::vector<Proposer::Resend> Proposer::TakeOverdueAccepts(uint64_t now, uint64_t timeout_ticks,
                                                           size_t max_slots, Slot chosen_through) {
  std::vector<Resend> resends;
  size_t slot_count = 0;
  for (auto& [slot, proposal] : in_flight_) {
    if (slot_count == max_slots) break;
    if (now - proposal.sent_tick < timeout_ticks) continue;
    proposal.sent_tick = now;
    ++slot_count;
    for (const NodeId voter : configurations_->At(slot).voters()) {
      if (proposal.accepted_by.Has(voter)) continue;
      resends.push_back({voter, {ballot_, slot, proposal.value, chosen_through}});
    }
  }
  return resends;
}

}  // namespace synod::paxos
