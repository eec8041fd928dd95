// The proposer for a single ballot. It runs phase 1 once for all slots and then pipelines phase 2
// within a window (Paxos Made Simple, sections 2.2 and 3). Each new ballot gets a new Proposer. In
// all methods, `chosen_through` is the highest slot N such that this node knows the chosen value of
// every slot up to N.
//
// Invariants:
//   1. At most one value is proposed per slot. It is proposed only after a quorum of the slot's
//      configuration has sent complete promises, which omit no relevant vote (see promises.h).
//   2. In a slot with reported votes, the value with the highest ballot is proposed. Gaps below the
//      last such slot are filled with no-ops (section 3). One more no-op, the "barrier", follows
//      that slot.
//   3. Slot s is proposed only after all slots through s - window are chosen (the window is α in
//      section 3). Nothing is proposed while `window_bytes` or more are in flight.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_PROPOSER_H_
#define SYNOD_SERVICES_PAXOS_PROPOSER_H_

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/paxos/promises.h"

namespace synod::paxos {

class Proposer {
 public:
  // `configurations` must outlive the proposer. Each chosen slot must be passed to `configurations`
  // before it is passed to the proposer.
  Proposer(const ConfigurationHistory* configurations, Ballot ballot, uint64_t window,
           size_t window_bytes);

  // Handles a phase 1b message. Returns true if this promise makes the proposer the leader. To
  // become the leader, it needs a quorum of every configuration that may apply to a slot above
  // `chosen_through`. Promises that arrive after that are used only if the earlier ones are
  // insufficient. This happens when a new configuration is chosen, or when the earlier promises
  // omit votes that did not fit in the message or were lost to disk corruption.
  bool OnPromise(NodeId from, const Promise& promise, Slot chosen_through);
  bool is_leader() const { return is_leader_; }
  // Returns the voters that need a Prepare because they have not sent a promise that covers the
  // next slot.
  std::vector<NodeId> VotersToPrepare(Slot chosen_through) const;
  // Returns true if a quorum has sent promises that cover the next slot.
  bool HasQuorumForNextSlot() const;

  // Returns the barrier. This is the slot after the highest slot that an earlier leader may have
  // used. The new leader proposes a no-op in this slot. The result is valid only after phase 1.
  // Once the barrier is chosen and all lower slots are applied, this node has every previously
  // chosen value and may serve requests. If the barrier's slot turns out to have been chosen at
  // another ballot, the barrier moves to a later slot. That can happen only if a promise reported
  // lost votes.
  Slot barrier() const { return barrier_; }

  // Returns true if it is certain that no earlier leader, in any configuration, got a value chosen
  // in a slot above `chosen_through`. This holds once `chosen_through` has reached the barrier and
  // the watermarks of all promises, and every configuration has a quorum of complete promises.
  bool IsRecoveryComplete(Slot chosen_through) const;

  Slot max_chosen_through() const { return promises_.max_chosen_through(); }

  // Returns true if a value may be proposed in the next slot (see invariants 1 and 3).
  bool CanPropose(Slot chosen_through) const;
  // Returns true if a slot at or below barrier() has not been proposed yet. While this is the case,
  // new values must wait.
  bool MustRepropose() const { return next_slot_ <= barrier_; }
  // See Promises::HighestVote().
  Ballot HighestVoteInNextSlot() const { return promises_.HighestVote(next_slot_); }
  // Proposes the value that phase 1 determined for the next slot. Preconditions: CanPropose() and
  // MustRepropose().
  Accept Repropose(Slot chosen_through, uint64_t now);
  // Proposes a new value in the next slot. Preconditions: CanPropose() and !MustRepropose().
  Accept Propose(Value value, Slot chosen_through, uint64_t now);
  Slot next_slot() const { return next_slot_; }

  // Returns true if a value other than a no-op is in flight.
  bool HasCommandsInFlight() const;
  // Returns true if a proposal is in flight in any slot up to and including `slot`.
  bool HasProposalThrough(Slot slot) const;
  // Returns true if a different value is in flight in the slot of `chosen`. By P2b, `chosen` then
  // stems from a higher ballot.
  bool IsOverruledBy(const ChosenValue& chosen) const;

  // Handles a phase 2b message. Votes may arrive in any order. Returns the chosen value if this
  // vote completes the slot's quorum.
  std::optional<ChosenValue> OnAccepted(NodeId from, Slot slot);

  // Discards the state of all slots up to and including `chosen_through`, regardless of the ballot
  // at which they were chosen.
  void DiscardThrough(Slot chosen_through);

  struct Resend {
    NodeId to;
    Accept accept;
  };
  // Returns the Accepts to retransmit, one for each voter that has not responded. A slot is overdue
  // if its Accept was last sent at least `timeout_ticks` ago. Only the lowest `max_slots` overdue
  // slots are included, and their send time is reset to `now`.
  std::vector<Resend> TakeOverdueAccepts(uint64_t now, uint64_t timeout_ticks, size_t max_slots,
                                         Slot chosen_through);

  Ballot ballot() const { return ballot_; }

 private:
  struct InFlightProposal {
    Value value;
    Tally accepted_by;  // The nodes that have voted for `value`.
    uint64_t sent_tick = 0;
  };

  void SkipTo(Slot next);
  Accept StartProposal(Value value, Slot chosen_through, uint64_t now);
  std::map<Slot, InFlightProposal>::iterator EraseInFlight(
      std::map<Slot, InFlightProposal>::iterator it);

  const ConfigurationHistory* configurations_;
  Ballot ballot_;
  uint64_t window_;
  size_t window_bytes_;

  Promises promises_;
  bool is_leader_ = false;
  Slot barrier_;

  Slot next_slot_{1};
  std::map<Slot, InFlightProposal> in_flight_;  // Proposed but not yet chosen.
  size_t in_flight_bytes_ = 0;                  // Total size of the values in in_flight_.
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_PROPOSER_H_
