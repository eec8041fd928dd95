// One node's copy of the replicated log. It combines the acceptor and the learner, writes their
// records to the outbox, and tracks which slots are chosen, durable and applied. The "watermark" is
// the highest slot N such that this node knows the chosen value of every slot up to N.
//
// Invariants:
//   1. A promise or vote is sent only after its record is durable, and only if this node may vote.
//   2. Values are delivered in slot order, and only after their records are durable. Otherwise,
//      after a crash, the log could hold a stale value for an applied slot, and this node could
//      send that value to a peer that is catching up.
//   3. The log is never truncated beyond durable_applied().
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_REPLICATED_LOG_H_
#define SYNOD_SERVICES_PAXOS_REPLICATED_LOG_H_

#include <algorithm>
#include <deque>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "services/paxos/acceptor.h"
#include "services/paxos/incarnations.h"
#include "services/paxos/learner.h"
#include "services/paxos/outbox.h"
#include "services/paxos/replica.h"

namespace synod::paxos {

// How far the acceptor may vote beyond its watermark, in multiples of ReplicaOptions::window. A
// node that lags the leader by up to three windows can still vote on all of the leader's proposals.
inline constexpr uint64_t kMaxVoteWindowsAhead = 4;

class ReplicatedLog {
 public:
  // The pointers must outlive the log.
  ReplicatedLog(const ReplicaOptions* options, const Incarnations* incarnations, Outbox* outbox,
                RecoveredState recovered);

  // Phases 1b and 2b. The reply goes to the owner of the ballot, which may be this node.
  // OnPrepare() returns true if the promise is new. Its precondition is that this node may vote.
  // OnAccept() returns false if the ballot is too low or the value differs from the chosen one.
  bool OnPrepare(const Prepare& prepare);
  bool OnAccept(const Accept& accept);

  // These methods learn values from a quorum of votes, the leader's watermark, a peer's log and a
  // snapshot. Each must be followed by CollectChosenValues(), unless it returns false to report
  // that the watermark is unchanged.
  void Choose(ChosenValue chosen) { learner_.Choose(chosen.slot, std::move(chosen.value)); }
  void OnWatermark(Slot slot, const Ballot& ballot) {
    learner_.OnWatermark(slot, ballot, acceptor_);
  }
  bool OnLearned(const Learned& learned);
  bool OnSnapshotInstalled(Slot slot, ConfigurationHistory configurations);
  // Queues the newly chosen values for delivery. Returns true if they changed history().
  bool CollectChosenValues();

  // Delivery to the state machine (see Ready::chosen).
  bool HasValuesToApply() const;
  std::vector<ChosenValue> TakeValuesToApply();

  void OnPersisted();  // Must follow each Outbox::OnPersisted().
  void OnApplied(Slot durable_slot);
  // Records that no other member needs the slots through `slot`.
  void AllowTruncation(Slot slot);

  // Adopts the leader's truncation point, and notes whether the leader has completed recovery.
  void OnHeartbeat(const Heartbeat& heartbeat);
  // Clears lost_through() if the lost votes no longer matter. `recovered_ballot` is this node's
  // ballot if it is a leader that has completed recovery, and Ballot() otherwise.
  void MaybeMarkRepaired(const Ballot& recovered_ballot);

  // Returns true if this node is eligible to start an election.
  bool MayLead() const;

  Slot watermark() const { return learner_.chosen_through(); }
  Slot durable_chosen() const { return durable_chosen_; }    // The watermark after a crash.
  Slot durable_applied() const { return durable_applied_; }  // The applied slot after a crash.
  Slot truncated_through() const { return truncated_through_; }
  Ballot promised() const { return acceptor_.promised(); }
  Ballot lost_through() const { return acceptor_.lost_through(); }
  // The history is up to date through the watermark, so it can be ahead of the state machine.
  const ConfigurationHistory& history() const { return history_; }
  // Returns the members of all configurations in history(), except this node.
  const std::vector<NodeId>& other_members() const { return other_members_; }

 private:
  // Returns the highest slot in which this node no longer votes.
  Slot voting_closed_through() const { return std::max(watermark(), votes_discarded_through_); }
  // `watermark_hint` is the watermark that can be recovered from `record` after a crash.
  void PersistSlotRecord(Slot slot, Slot watermark_hint, Record record);
  void UpdateOtherMembers();

  const ReplicaOptions& options_;
  const Incarnations& incarnations_;
  Outbox& outbox_;
  Acceptor acceptor_;
  Learner learner_;
  ConfigurationHistory history_;
  std::vector<NodeId> other_members_;
  Slot votes_discarded_through_;          // Votes up to this slot may no longer be in the log.
  std::optional<Slot> repaired_at_slot_;  // Lost votes no longer matter at this watermark.

  std::deque<ChosenValue> undelivered_values_;
  std::map<Slot, PersistToken>
      persist_tokens_;  // Absent for slots that were logged before startup.
  std::deque<std::pair<PersistToken, Slot>> watermark_hints_;  // One per pending record.
  Slot durable_chosen_;
  Slot durable_applied_;
  Slot truncated_through_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_REPLICATED_LOG_H_
