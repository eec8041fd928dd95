#include "services/paxos/leader_placement.h"

#include <algorithm>

namespace synod::paxos {

bool IsMuchSlowerSync(uint64_t ticks, uint64_t other_ticks, const ReplicaOptions& options) {
  constexpr uint64_t kSlowSyncFactor = 4;
  // The comparison is strict, because a sync measured as N ticks may have taken almost N + 1.
  return std::cmp_greater_equal(ticks, options.slow_sync_ticks) &&
         other_ticks < ticks / kSlowSyncFactor;
}

void LeaderPlacement::Tick(const Ballot& ballot, const Configuration& configuration) {
  ++now_;
  if (ballot != ballot_) {
    ballot_ = ballot;
    ballot_tick_ = now_;
    if (std::exchange(successor_, NodeId()) != ballot.node) ++recent_terms_[ballot.node];
    const auto is_gone = [&](const auto& entry) { return !configuration.IsVoter(entry.first); };
    std::erase_if(recent_terms_, is_gone);
    std::erase_if(fit_periods_, is_gone);
  }
  if (std::cmp_equal(now_ - ballot_tick_, kStableTermTime * options_.election_ticks))
    recent_terms_.erase(ballot_.node);
}

int LeaderPlacement::SlowLogDoublings() const {
  const bool is_recent =
      std::cmp_less(now_ - slow_log_transfer_tick_, kSlowLogMemoryTime * options_.election_ticks);
  return is_recent ? slow_log_doublings_ : 0;
}

void LeaderPlacement::OnSlowLogTransfer() {
  slow_log_doublings_ = std::min(SlowLogDoublings() + 1, kMaxSlowLogDoublings);
  slow_log_transfer_tick_ = now_;
}

NodeId LeaderPlacement::ChooseSuccessor(const std::vector<MemberProgress>& members,
                                        const Configuration& configuration,
                                        uint64_t own_sync_ticks) {
  const MemberProgress* best = nullptr;
  for (const MemberProgress& member : members) {
    // A voter with a much slower log would hand the leadership back.
    if (member.leader_priority <= options_.leader_priority || !configuration.IsVoter(member.id) ||
        !member.is_fit_to_lead || !member.follows_live_log ||
        IsMuchSlowerSync(member.sync_ticks, own_sync_ticks, options_)) {
      continue;
    }
    auto& [first_tick, last_tick] = fit_periods_[member.id];
    if (std::exchange(last_tick, now_) + 1 != now_) first_tick = now_;
    if (best == nullptr || member.leader_priority > best->leader_priority) best = &member;
  }
  // A transfer to a voter that has just failed would block the writes for an election timeout.
  if (best == nullptr || best->ticks_since_contact > options_.heartbeat_ticks) return NodeId();

  int& terms = recent_terms_[best->id];
  const int64_t hold_ticks = int64_t{kMinHoldTime} * options_.election_ticks
                             << std::min(terms, kMaxHoldDoublings);
  if (std::cmp_less(now_ - fit_periods_[best->id].first, hold_ticks)) return NodeId();
  ++terms;  // Now, because a transfer may fail without a new ballot.
  fit_periods_.clear();
  return successor_ = best->id;
}

}  // namespace synod::paxos
