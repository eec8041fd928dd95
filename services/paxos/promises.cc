#include "services/paxos/promises.h"

#include <algorithm>

namespace synod::paxos {

void Promises::Add(NodeId from, const Promise& promise) {
  promised_by_.Add(from);
  for (const AcceptedValue& vote : promise.accepted) {
    auto [it, inserted] = highest_votes_.try_emplace(vote.slot, vote);
    if (!inserted && it->second.ballot < vote.ballot) it->second = vote;
  }
  // A node that has promised a ballot can no longer vote at lower ballots, so all of its promises
  // for that ballot describe the same votes. Each of these promises also lists the votes that it
  // leaves out. It is therefore safe to keep only the list from the promise that arrived last.
  withheld_.erase(from);  // See Promise in message.h for withheld and lost votes.
  if (!promise.withheld.empty()) withheld_[from] = promise.withheld;
  lost_through_.erase(from);
  if (promise.lost_through) lost_through_[from] = promise.lost_through;
  // A promise reports only the votes above both the sender's and the candidate's `chosen_through`.
  // Track the highest `chosen_through` of any sender, because only the slots above it are covered
  // by every promise.
  max_chosen_through_ = std::max(max_chosen_through_, promise.chosen_through);
  DiscardThrough(max_chosen_through_);
}

Slot Promises::last_voted_slot() const {
  Slot last;
  if (!highest_votes_.empty()) last = highest_votes_.rbegin()->first;
  for (const auto& [node, ranges] : withheld_) last = std::max(last, ranges.back().last);
  return last;
}

bool Promises::HasQuorumOfCompletePromises(const Configuration& configuration, Slot slot) const {
  if (AreAllComplete()) return promised_by_.IsQuorum(configuration);
  const Ballot highest_ballot = HighestVote(slot);
  Tally voters_with_complete_promise;
  for (const NodeId voter : configuration.voters()) {
    if (!promised_by_.Has(voter)) continue;
    const auto lost = lost_through_.find(voter);
    if (lost != lost_through_.end() && lost->second > highest_ballot) continue;
    const std::optional<Ballot> withheld = WithheldBound(voter, slot);
    if (withheld && *withheld > highest_ballot) continue;
    voters_with_complete_promise.Add(voter);
  }
  return voters_with_complete_promise.IsQuorum(configuration);
}

const Value* Promises::ValueToPropose(Slot slot) const {
  const auto it = highest_votes_.find(slot);
  return it == highest_votes_.end() ? nullptr : &it->second.value;
}

Ballot Promises::HighestVote(Slot slot) const {
  const auto it = highest_votes_.find(slot);
  return it == highest_votes_.end() ? Ballot() : it->second.ballot;
}

std::optional<Ballot> Promises::WithheldBound(NodeId node, Slot slot) const {
  const auto withheld = withheld_.find(node);
  if (withheld == withheld_.end()) return std::nullopt;
  const auto range =
      std::find_if(withheld->second.begin(), withheld->second.end(),
                   [slot](const WithheldVotes& votes) { return votes.last >= slot; });
  if (range == withheld->second.end() || range->first > slot) return std::nullopt;
  return range->bound;
}

void Promises::DiscardThrough(Slot slot) {
  highest_votes_.erase(highest_votes_.begin(), highest_votes_.upper_bound(slot));
  for (auto& [node, ranges] : withheld_) {
    ranges.erase(ranges.begin(),
                 std::find_if(ranges.begin(), ranges.end(),
                              [slot](const WithheldVotes& votes) { return votes.last > slot; }));
  }
  std::erase_if(withheld_, [](const auto& entry) { return entry.second.empty(); });
}

}  // namespace synod::paxos
