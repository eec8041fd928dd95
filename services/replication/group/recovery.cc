#include "services/replication/group/recovery.h"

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
  recovered.votes_discarded_through = log.truncated_through;
  recovered.lost_through = log.lost_through;
  recovered.incarnation = incarnation;
  recovered.may_vote = log.may_vote;
  recovered.incarnations = log.incarnations;
  recovered.configurations = std::move(configurations);

  // A slot is uncertain if log corruption destroyed one of its records. The value that the log
  // still holds for such a slot may be outdated or merely accepted. It must not be treated as
  // chosen, even if the slot is at or below `log.chosen_hint`. See storage/log/acceptor_log.h for
  // the fields of `log`.
  std::set<Slot> uncertain_slots(log.reopened_slots.begin(), log.reopened_slots.end());
  for (const paxos::UnknownVote& vote : log.unknown_votes) {
    uncertain_slots.insert(vote.slot);
    if (vote.slot > applied) recovered.lost_votes.push_back(vote);
  }
  for (paxos::AcceptedValue& value : values) {
    const bool is_learned = !value.ballot;  // Learned as chosen, so the record is not a vote.
    const bool may_be_superseded = !is_learned && value.ballot < log.lost_through;
    if (value.slot <= log.chosen_hint && !may_be_superseded &&
        !uncertain_slots.contains(value.slot)) {
      recovered.chosen.push_back({value.slot, std::move(value.value)});
    } else if (!is_learned) {
      recovered.promised = std::max(recovered.promised, value.ballot);
      recovered.accepted.push_back(std::move(value));
    }
  }
  return recovered;
}

}  // namespace synod::group
