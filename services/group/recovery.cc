#include "services/group/recovery.h"

#include <algorithm>
#include <set>
#include <utility>

namespace synod::group {

paxos::RecoveredState Recover(const storage::LogState& log, uint64_t incarnation, Slot applied,
                              paxos::ConfigurationHistory configurations,
                              std::vector<paxos::AcceptedValue> values) {
  paxos::RecoveredState recovered;
  recovered.promised = log.promised;
  recovered.applied = applied;
  recovered.vote_floor = log.truncated_through;
  recovered.lost_through = log.lost_through;
  recovered.incarnation = incarnation;
  recovered.may_vote = log.may_vote;
  recovered.incarnations = log.incarnations;
  recovered.configurations = std::move(configurations);

  // Slots for which the value in the log may be outdated, or accepted but not chosen.
  std::set<Slot> uncertain(log.reopened_slots.begin(), log.reopened_slots.end());
  for (const paxos::UnknownVote& vote : log.unknown_votes) {
    uncertain.insert(vote.slot);
    if (vote.slot > applied) recovered.lost_votes.push_back(vote);
  }
  for (paxos::AcceptedValue& value : values) {
    const bool learned = !value.ballot;
    const bool superseded = !learned && value.ballot < log.lost_through;
    if (value.slot <= log.chosen_hint && !superseded && !uncertain.contains(value.slot)) {
      recovered.chosen.push_back({value.slot, std::move(value.value)});
    } else if (!learned) {
      recovered.promised = std::max(recovered.promised, value.ballot);
      recovered.accepted.push_back(std::move(value));
    }
  }
  return recovered;
}

}  // namespace synod::group
