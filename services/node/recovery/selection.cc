#include "services/node/recovery/selection.h"

#include <algorithm>
#include <utility>

#include "services/replication/group/recovery.h"

namespace synod::recovery {
namespace {

// Returns the highest ballot at which a vote in `slot` may have been lost, or Ballot() if none.
paxos::Ballot LostVoteBound(const storage::LogState& log, Slot slot) {
  const auto lost =
      std::ranges::lower_bound(log.unknown_votes, slot, {}, &paxos::UnknownVote::slot);
  const bool is_listed = lost != log.unknown_votes.end() && lost->slot == slot;
  return std::max(log.lost_through, is_listed ? lost->bound : paxos::Ballot());
}

// Decides whether the history can continue in `slot`, which is not known to be chosen. `vote` is
// the member's vote in that slot, or null. `previous` is the ballot of the previous selected vote.
Gap FindGap(const storage::LogState& log, Slot slot, const paxos::AcceptedValue* vote,
            paxos::Ballot previous) {
  // The log once held the chosen values of all slots through the hint.
  if (slot <= log.chosen_hint) return Gap::kCorrupt;
  // A lost vote at the same ballot had the same value.
  const paxos::Ballot lost_bound = LostVoteBound(log, slot);
  if (vote == nullptr) return lost_bound ? Gap::kCorrupt : Gap::kMissing;
  if (vote->ballot < lost_bound) return Gap::kCorrupt;
  // A leader proposes slots in order, so this member missed what the newer leader decided for the
  // previous slot.
  if (previous && vote->ballot > previous) return Gap::kNewerLeader;
  // A lower ballot alone does not make a vote stale, because a new leader reproposes acknowledged
  // writes one slot at a time. However, a write is acknowledged only after all earlier slots are
  // chosen, so no write of a leader was acknowledged after a proposal of that leader that failed.
  if (slot > log.overruled_slot && vote->ballot <= log.overruled_ballot) return Gap::kOverruled;
  return Gap::kNone;
}

}  // namespace

Selection SelectValues(const storage::LogState& log, Slot applied,
                       std::vector<paxos::AcceptedValue> values) {
  const size_t value_count = values.size();
  paxos::RecoveredState replica =
      group::Recover(log, /*incarnation=*/0, applied, {}, std::move(values));
  Selection selection;
  Slot slot = applied.next();
  for (paxos::ChosenValue& chosen : replica.chosen) {
    if (chosen.slot != slot) break;
    selection.values.push_back(std::move(chosen));
    ++slot;
  }
  selection.chosen_count = selection.values.size();

  paxos::Ballot previous;
  for (auto vote = replica.accepted.begin();; ++vote, ++slot) {
    const bool has_vote = vote != replica.accepted.end() && vote->slot == slot;
    selection.gap = FindGap(log, slot, has_vote ? &*vote : nullptr, previous);
    if (selection.gap != Gap::kNone) break;
    selection.values.push_back({slot, std::move(vote->value)});
    previous = vote->ballot;
  }
  selection.dropped_count = value_count - selection.values.size();
  if (selection.gap == Gap::kMissing && selection.dropped_count == 0) selection.gap = Gap::kNone;
  return selection;
}

}  // namespace synod::recovery
