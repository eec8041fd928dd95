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
  const bool needed = !is_leader_ || !promises_.AllComplete() ||
                      !configurations_->IsQuorumOfAll(promises_.promised_by(), chosen_through);
  // An unneeded promise could only revive values that no quorum accepted.
  if (!needed || promise.reported_above > std::max(promise.chosen_through, chosen_through)) {
    return false;
  }
  promises_.Add(from, promise);
  const bool first = !is_leader_;
  if (first && !configurations_->IsQuorumOfAll(promises_.promised_by(), chosen_through)) {
    return false;
  }
  is_leader_ = true;
  const Slot floor = promises_.chosen_floor();
  SkipTo(std::max(floor, chosen_through).next());
  promises_.DiscardThrough(Slot(next_slot_.value() - 1));
  const Slot barrier = std::max(floor, promises_.last_voted_slot()).next();
  // The barrier must be a slot that this ballot proposes, even if the watermark has advanced since
  // the Prepare. A later promise moves the barrier only if it has votes in slots not yet proposed.
  if (first || barrier > next_slot_) barrier_ = std::max({barrier_, barrier, next_slot_});
  return first;
}

std::vector<NodeId> Proposer::VotersToPrepare(Slot chosen_through) const {
  if (is_leader_ && promises_.AllComplete() &&
      configurations_->IsQuorumOfAll(promises_.promised_by(), chosen_through)) {
    return {};
  }
  const bool retry = is_leader_ && !HasQuorumForNextSlot();
  std::vector<NodeId> missing = configurations_->MembersAbove(chosen_through);
  std::erase_if(missing, [&](NodeId node) {
    const bool incomplete = retry && promises_.HasUnreportedVotes(node, next_slot_);
    return (promises_.promised_by().Has(node) && !incomplete) ||
           !configurations_->IsVoterAbove(node, chosen_through);
  });
  return missing;
}

bool Proposer::HasQuorumForNextSlot() const {
  return promises_.HasCompleteQuorum(configurations_->At(next_slot_), next_slot_);
}

bool Proposer::RecoveryComplete(Slot chosen_through) const {
  if (!is_leader_ || chosen_through < barrier_) return false;
  return std::all_of(configurations_->BeginAbove(chosen_through), configurations_->end(),
                     [&](const ConfigurationHistory::Epoch& epoch) {
                       return promises_.HasCompleteQuorum(
                           *epoch.configuration, std::max(next_slot_, epoch.effective_from));
                     });
}

bool Proposer::CanPropose(Slot chosen_through) const {
  // The window starts at the local watermark, not at the chosen floor. While this node is catching
  // up, its own acceptor would not vote that far ahead, and every value that it proposes must be in
  // its own log.
  return is_leader_ && next_slot_ <= chosen_through + window_ && in_flight_bytes_ < window_bytes_ &&
         HasQuorumForNextSlot();
}

Accept Proposer::Repropose(Slot chosen_through, uint64_t now) {
  SYNOD_CHECK(MustRepropose() && CanPropose(chosen_through)) << "slot=" << next_slot_;
  const Value* recovered = promises_.ValueToPropose(next_slot_);
  const Value value = recovered == nullptr ? Value() : *recovered;
  promises_.DiscardThrough(next_slot_);
  return Send(value, chosen_through, now);
}

Accept Proposer::Propose(Value value, Slot chosen_through, uint64_t now) {
  SYNOD_CHECK(!MustRepropose() && CanPropose(chosen_through)) << "slot=" << next_slot_;
  return Send(std::move(value), chosen_through, now);
}

Accept Proposer::Send(Value value, Slot chosen_through, uint64_t now) {
  const Slot slot = next_slot_;
  ++next_slot_;
  in_flight_bytes_ += value.bytes().size();
  in_flight_.try_emplace(slot, InFlight{value, Tally(), now});
  return {ballot_, slot, std::move(value), chosen_through};
}

bool Proposer::HasCommandsInFlight() const {
  return std::any_of(in_flight_.begin(), in_flight_.end(),
                     [](const auto& flight) { return !flight.second.value.is_no_op(); });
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

// A barrier slot that was chosen at another ballot is not a valid barrier. If promises had lost
// votes, later slots may have been chosen as well. The barrier must be proposed at this ballot,
// with a quorum of complete promises for its slot.
void Proposer::SkipTo(Slot next) {
  if (next <= next_slot_) return;
  if (is_leader_ && next_slot_ <= barrier_ && barrier_ < next) barrier_ = next;
  next_slot_ = next;
}

std::map<Slot, Proposer::InFlight>::iterator Proposer::EraseInFlight(
    std::map<Slot, InFlight>::iterator it) {
  in_flight_bytes_ -= it->second.value.bytes().size();
  return in_flight_.erase(it);
}

std::vector<Proposer::Resend> Proposer::TakeOverdue(uint64_t now, uint64_t timeout_ticks,
                                                    size_t limit, Slot chosen_through) {
  std::vector<Resend> resends;
  size_t slots = 0;
  for (auto& [slot, flight] : in_flight_) {
    if (slots == limit) break;
    if (now - flight.sent_at < timeout_ticks) continue;
    flight.sent_at = now;
    ++slots;
    for (const NodeId voter : configurations_->At(slot).voters()) {
      if (flight.accepted_by.Has(voter)) continue;
      resends.push_back({voter, {ballot_, slot, flight.value, chosen_through}});
    }
  }
  return resends;
}

}  // namespace synod::paxos
