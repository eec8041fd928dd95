// The Paxos acceptor, which makes promises and casts votes (Paxos Made Simple, section 2.2). To
// vote is to accept a proposal. The chosen watermark, `chosen_through`, is the highest slot N such
// that this node knows the chosen value of every slot up to N.
//
// Invariants:
//   1. promised() never decreases, even across restarts, provided that the caller makes each
//      returned record durable before sending the accompanying reply. No proposal below the
//      promised ballot is accepted (P1a in the paper).
//   2. For every slot above the chosen watermark, the acceptor keeps the accepted value with the
//      highest ballot. At or below the watermark, the chosen value is known and the acceptor never
//      votes again.
//   3. If log corruption has destroyed a vote, every promise reports the loss until that vote is
//      superseded by a later vote or by the chosen value (see UnknownVote and Promise::lost_through
//      in message.h).
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_ACCEPTOR_H_
#define SYNOD_SERVICES_PAXOS_ACCEPTOR_H_

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/paxos/message.h"
#include "services/paxos/record.h"

namespace synod::paxos {

class Acceptor {
 public:
  // `accepted` is RecoveredState::accepted. The acceptor votes only in the first `max_slots_ahead`
  // slots after the chosen watermark. This keeps a lagging node from buffering values that it will
  // fetch anyway when it catches up.
  Acceptor(Ballot promised, std::vector<AcceptedValue> accepted, uint64_t max_slots_ahead);

  // Records which votes could not be recovered from the log at startup. `lost_votes` lists the
  // losses whose slots are known. For the others, see lost_through().
  void SetLostVotes(std::vector<UnknownVote> lost_votes, Ballot lost_through);

  // The reply, and the record that must be durable before the reply is sent. There is no record for
  // a duplicate or rejected request.
  struct PrepareResult {
    std::variant<Promise, BallotRejected> reply;
    std::optional<PromiseRecord> record;
  };
  // Handles a Prepare. The promise includes up to roughly `max_bytes` of accepted values. The first
  // value is included regardless of its size. `known_chosen` holds the chosen values that the
  // learner has buffered because an earlier slot is missing. Promise::withheld (see message.h)
  // lists each slot of `known_chosen` in which this acceptor has not voted.
  PrepareResult OnPrepare(const Prepare& prepare, Slot chosen_through,
                          const std::map<Slot, Value>& known_chosen, size_t max_bytes);

  struct AcceptResult {
    std::variant<Accepted, BallotRejected> reply;
    std::optional<AcceptedRecord> record;
  };
  // Handles an Accept. Returns nullopt if the ballot is acceptable but the slot is already chosen
  // or is more than `max_slots_ahead` past the watermark. No reply is sent in that case. Ignoring a
  // message is always safe in Paxos.
  std::optional<AcceptResult> OnAccept(const Accept& accept, Slot chosen_through);

  // Discards the state of all slots up to and including `chosen_through`. The values chosen in
  // those slots must be known.
  void DiscardThrough(Slot chosen_through);

  // Returns the vote in `slot`, or null if there is none or it has been discarded.
  const AcceptedValue* Find(Slot slot) const;

  // Returns true if there is no vote in `slot`, or if the vote might not survive a restart because
  // the log is corrupt.
  bool IsVoteUnreliable(Slot slot) const;

  // Log corruption can destroy votes without revealing which slots they were in. Returns the
  // highest ballot that such a vote may have had, or Ballot() if there is no such loss.
  Ballot lost_through() const { return lost_through_; }
  void MarkRepaired() { lost_through_ = Ballot(); }

  Ballot promised() const { return promised_; }

 private:
  void ReportVotes(const std::map<Slot, Value>& known_chosen, size_t max_bytes,
                   Promise& promise) const;

  Ballot promised_;
  std::map<Slot, AcceptedValue> accepted_;
  std::map<Slot, Ballot> lost_vote_bounds_;  // Upper bound on the ballot of each lost vote.
  Ballot lost_through_;
  uint64_t max_slots_ahead_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_ACCEPTOR_H_
