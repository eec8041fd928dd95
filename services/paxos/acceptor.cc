#include "services/paxos/acceptor.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace synod::paxos {
namespace {

// Promise::withheld lists the slot ranges whose votes are omitted from a promise, for example
// because they do not fit or were lost to log corruption. Each range has a `bound`, the highest
// ballot that its votes may have. This limit keeps the list small compared with the accepted values
// in the same message.
constexpr size_t kMaxWithheldRanges = 1024;

std::vector<WithheldVotes> ToWithheldRanges(const std::map<Slot, Ballot>& slots) {
  std::vector<WithheldVotes> ranges;
  for (const auto& [slot, bound] : slots) {
    if (!ranges.empty() && slot == ranges.back().last.next() && bound == ranges.back().bound) {
      ranges.back().last = slot;
    } else if (ranges.size() < kMaxWithheldRanges) {
      ranges.push_back({slot, slot, bound});
    } else {
      // There are too many ranges, so extend the last one. It is always safe to overstate which
      // votes are withheld.
      ranges.back().last = slot;
      ranges.back().bound = std::max(ranges.back().bound, bound);
    }
  }
  return ranges;
}

}  // namespace

Acceptor::Acceptor(Ballot promised, std::vector<AcceptedValue> accepted, uint64_t max_slots_ahead)
    : promised_(promised), max_slots_ahead_(max_slots_ahead) {
  for (AcceptedValue& value : accepted) {
    SYNOD_CHECK(value.ballot) << "slot=" << value.slot << " has an accepted value without a ballot";
    // Voting at a ballot implies promising that ballot, so the log might not contain a separate
    // promise record.
    promised_ = std::max(promised_, value.ballot);
    const Slot slot = value.slot;
    accepted_.insert_or_assign(slot, std::move(value));
  }
}

void Acceptor::SetLostVotes(std::vector<UnknownVote> lost_votes, Ballot lost_through) {
  lost_through_ = lost_through;  // Highest possible ballot of votes lost in unknown slots.
  for (const UnknownVote& vote : lost_votes) lost_vote_bounds_[vote.slot] = vote.bound;
}

Acceptor::PrepareResult Acceptor::OnPrepare(const Prepare& prepare, Slot chosen_through,
                                            const std::map<Slot, Value>& known_chosen,
                                            size_t max_bytes) {
  if (prepare.ballot < promised_) return {BallotRejected{prepare.ballot, promised_}, std::nullopt};
  std::optional<PromiseRecord> record;
  if (prepare.ballot > promised_) {
    promised_ = prepare.ballot;
    record = PromiseRecord{promised_};
  }
  const Slot reported_above = std::max(chosen_through, prepare.chosen_through);
  Promise promise{promised_, chosen_through, {}, reported_above, {}, lost_through_};
  ReportVotes(known_chosen, max_bytes, promise);
  return {std::move(promise), record};
}

// Implements phase 1b (Paxos Made Simple, section 2.2) for all slots at once (section 3). Adds the
// highest-numbered accepted proposal of each slot to `promise`.
void Acceptor::ReportVotes(const std::map<Slot, Value>& known_chosen, size_t max_bytes,
                           Promise& promise) const {
  const Slot reported_above = promise.reported_above;
  std::map<Slot, Ballot> withheld;
  for (auto it = lost_vote_bounds_.upper_bound(reported_above); it != lost_vote_bounds_.end();
       ++it) {
    if (it->second) withheld.insert(*it);
  }
  for (auto it = known_chosen.upper_bound(reported_above); it != known_chosen.end(); ++it) {
    if (!accepted_.contains(it->first)) withheld[it->first] = Ballot::Max();
  }
  size_t bytes = 0;
  for (auto it = accepted_.upper_bound(reported_above); it != accepted_.end(); ++it) {
    const auto& [slot, vote] = *it;
    if (bytes < max_bytes || promise.accepted.empty()) {
      promise.accepted.push_back(vote);
      bytes += vote.value.bytes().size();
    } else {
      withheld[slot] = std::max(withheld[slot], vote.ballot);
    }
  }
  promise.withheld = ToWithheldRanges(withheld);
}

std::optional<Acceptor::AcceptResult> Acceptor::OnAccept(const Accept& accept,
                                                         Slot chosen_through) {
  // Accept the proposal unless a higher ballot was promised (P1a in Paxos Made Simple).
  if (accept.ballot < promised_) {
    return AcceptResult{BallotRejected{accept.ballot, promised_}, std::nullopt};
  }
  if (accept.slot <= chosen_through || accept.slot - chosen_through > max_slots_ahead_) {
    return std::nullopt;
  }
  promised_ = accept.ballot;
  const Accepted reply{accept.ballot, accept.slot};
  AcceptedValue& vote = accepted_[accept.slot];
  if (vote.ballot == accept.ballot) return AcceptResult{reply, std::nullopt};  // Duplicate.
  vote = {accept.slot, accept.ballot, accept.value};
  lost_vote_bounds_.erase(accept.slot);  // The new vote supersedes any lost vote in this slot.
  return AcceptResult{reply,
                      AcceptedRecord{accept.slot, accept.ballot, accept.value, chosen_through}};
}

void Acceptor::DiscardThrough(Slot chosen_through) {
  accepted_.erase(accepted_.begin(), accepted_.upper_bound(chosen_through));
  lost_vote_bounds_.erase(lost_vote_bounds_.begin(), lost_vote_bounds_.upper_bound(chosen_through));
}

bool Acceptor::IsVoteUnreliable(Slot slot) const {
  const AcceptedValue* vote = Find(slot);
  return lost_vote_bounds_.contains(slot) || vote == nullptr || vote->ballot < lost_through_;
}

const AcceptedValue* Acceptor::Find(Slot slot) const {
  const auto it = accepted_.find(slot);
  return it == accepted_.end() ? nullptr : &it->second;
}

}  // namespace synod::paxos
