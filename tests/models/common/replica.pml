// Multi-Paxos as implemented in services/paxos. A model defines the bounds, includes this file,
// and adds its own faults or clients.
//
//   NODES, BALLOTS, SLOTS  Nodes are numbered from 0, and ballots and slots from 1.
//   VOTERS                 The set of voters. All other nodes are non-voting members.
//   CANDIDATES(b)          The set of nodes that may own ballot b.
//   NEW_VOTERS             Optional. Makes the first command a change to this set of voters.
//   SMALL_PROMISES         Optional. A promise may have no room for the votes after slot 1.
//   SNAPSHOTS              Optional. Nodes may catch up with a snapshot.
//   REPAIR                 Optional. Records when each leader completed recovery.
//
// There may be up to four nodes and three slots. Node 0 starts as the leader at ballot 1. Its
// barrier was chosen before slot 1.
//
// There are no message queues. Whatever a leader has proposed or announced stays available, and
// any node may receive it at any later time, repeatedly, or never. Each d_step is one call into
// the replica, together with the log sync that follows it.
#include "check.pml"

// The rules and the goals. README.md describes the rules.
mtype = {
  promise_check, highest_vote, omitted_votes, withheld_votes, withheld_chosen, lost_through_bound,
  closed_slots, own_watermark, watermark_ballot, overruled_step_down, barrier_wait,
  late_votes, window_limit, slot_configuration, new_quorum_to_propose, new_quorum_to_recover,
  reported_watermark_wait, snapshot_step_down, uncertain_slots
};
mtype = { reproposal, skipped_slot, gap, second_promise, stale_leader_learns, new_voters_choose };

hidden byte agreement;  // All nodes learn the same value in each slot.
hidden byte recovery;   // A recovered leader knows all values that lower ballots have chosen.

#define WINDOW 2
#define NO_OP 9          // Any other value is a command, named after the ballot that created it.
#define ANY_BALLOT 9     // Ballot::Max()

// Sets of nodes are bit masks. For example, 3 is the set of nodes 0 and 1.
#define Only(n) (1 << (n))
#define Has(set, n) ((set) >> (n) & 1)
#define Size(set) (Has(set, 0) + Has(set, 1) + Has(set, 2) + Has(set, 3))
#define IsQuorum(set, voters) (2 * Size((set) & (voters)) > Size(voters))

typedef LogEntry {
  byte value;        // The value of the newest record, or 0.
  bool is_learned;   // The newest record is a learned value rather than a vote.
  byte ballot;       // The ballot of the newest vote, or 0.
  byte lost_ballot;  // The ballot of a vote that was lost in this slot, or 0.
  bool is_buffered   // The value is known to be chosen, but an earlier slot is missing.
};
typedef NodeState {
  byte promised;
  byte watermark;
  byte logged_watermark;   // The highest watermark in any log record.
  byte discarded_through;  // The log has no records through this slot.
  byte lost_through;       // Votes up to this ballot may have been lost in any slot.
  byte own_ballot;         // Nonzero for a candidate or a leader.
  LogEntry log[SLOTS]
};
NodeState node[NODES];
byte may_restart;  // The set of nodes that have yet to restart. A model sets it in its first step.
#define Entry(n, s) node[n].log[(s) - 1]
#define ClosedThrough(n) \
  (Rule(closed_slots) -> Max(node[n].watermark, node[n].discarded_through) : node[n].watermark)

typedef SlotState {
  byte proposal;         // The value in the Accept, or 0. Outlives the leader.
  byte accepted_by;      // Not empty while the proposal is in flight.
  byte highest_ballot;   // The highest ballot of the votes that promises have reported.
  byte unreported[NODES] // The highest ballot that a vote missing from a node's promise may have.
};
typedef BallotState {
  bool is_started;
  byte announced;            // The highest watermark that the leader has sent. Outlives the leader.
  bool has_recovered;        // Outlives the leader, like the next field.
  byte recovered_watermark;  // The watermark at which the leader first completed recovery.
  // The remaining fields are the leader's memory, which StepDown() clears.
  byte owner;
  bool is_elected;
  byte promised_by;
  byte next_slot;
  byte barrier;
  byte reported_watermark;  // The highest in any promise, until the leader has reached it.
  bool needs_promises;  // This field and the next two are derived by UpdateLeader().
  bool has_quorum_for_next_slot;
  bool is_recovered;
  SlotState slot[SLOTS + 1]  // The last element stands for all slots beyond the bound.
};
BallotState ballots[BALLOTS];
#define Ballot(b) ballots[(b) - 1]
#define Slot(b, s) Ballot(b).slot[(s) - 1]
#define Watermark(b) node[Ballot(b).owner].watermark

// For the properties: the lowest ballot whose leader has seen a quorum of votes in each slot.
byte deciding_ballot[SLOTS + 1];
#define Chosen(s) (deciding_ballot[s] -> Slot(deciding_ballot[s], s).proposal : 0)
byte highest_watermark;  // Covers all nodes and times. Learned messages may reach this slot.

// The voters of slot s, as far as node n knows. A change in slot 1 governs from slot 1 + WINDOW.
#ifdef NEW_VOTERS
#define KnowsChange(n) (node[n].watermark >= 1 && Chosen(1) == 1)
#else
#define KnowsChange(n) false
#define NEW_VOTERS VOTERS
#endif
#define VotersAt(n, s) (KnowsChange(n) && (s) > WINDOW -> NEW_VOTERS : VOTERS)
#define NextVoters(n) VotersAt(n, node[n].watermark + 1)
#define LatestVoters(n) VotersAt(n, WINDOW + 1)
#define IsQuorumInAll(set, n) (IsQuorum(set, NextVoters(n)) && IsQuorum(set, LatestVoters(n)))

// Scratch variables of one step. They are not part of the state.
hidden byte i, j, own, self, current, target, complete, bound, last_voted, voters;

// ---- The leader's bookkeeping ----

inline DiscardPromises(b, s) {
  Slot(b, s).highest_ballot = 0;
  for (j : 0 .. NODES - 1) { Slot(b, s).unreported[j] = 0 }
}

inline StepDown(n) {
  own = node[n].own_ballot;
  When(own)
    for (i : 1 .. SLOTS + 1) { DiscardPromises(own, i); Slot(own, i).accepted_by = 0 }
    Ballot(own).owner = 0; Ballot(own).is_elected = false; Ballot(own).promised_by = 0;
    Ballot(own).next_slot = 0; Ballot(own).barrier = 0; Ballot(own).reported_watermark = 0;
    Ballot(own).needs_promises = false;
    Ballot(own).has_quorum_for_next_slot = false; Ballot(own).is_recovered = false;
    node[n].own_ballot = 0
  End
}

// Skips the slots before `target`, which are chosen. The leader must propose the barrier itself.
inline SkipToTarget(b) {
  When(target > Ballot(b).next_slot)
    When(Ballot(b).is_elected &&
         Ballot(b).next_slot <= Ballot(b).barrier && Ballot(b).barrier < target)
      Ballot(b).barrier = target
    End;
    Ballot(b).next_slot = target
  End
}

// Sets `complete` to the nodes whose promises omit no vote that could decide slot s.
inline FindCompletePromises(b, s) {
  complete = Ballot(b).promised_by;
  for (j : 0 .. NODES - 1) {
    When(Slot(b, s).unreported[j] > Slot(b, s).highest_ballot) complete = complete & ~Only(j) End
  }
}

// Ends every step that changes the state of an active ballot or the watermark of its owner.
inline UpdateLeader(b) {
  target = Watermark(b) + 1;
  SkipToTarget(b);
  for (i : 1 .. SLOTS) {
    When(i < Ballot(b).next_slot) DiscardPromises(b, i) End;
    When(i <= Watermark(b)) Slot(b, i).accepted_by = 0 End
  }
  When(Ballot(b).reported_watermark <= Watermark(b)) Ballot(b).reported_watermark = 0 End;
  Ballot(b).needs_promises = !IsQuorumInAll(Ballot(b).promised_by, Ballot(b).owner);
  for (i : 1 .. SLOTS + 1) {
    for (j : 0 .. NODES - 1) { When(Slot(b, i).unreported[j]) Ballot(b).needs_promises = true End }
  }
  When(Ballot(b).is_elected)
    Ballot(b).announced = Watermark(b);
    target = Ballot(b).next_slot;
    FindCompletePromises(b, target);
    voters = (Rule(new_quorum_to_propose) -> VotersAt(Ballot(b).owner, target) : VOTERS);
    Ballot(b).has_quorum_for_next_slot = IsQuorum(complete, voters);
    // Proposer::IsRecoveryComplete()
    voters = (Rule(new_quorum_to_recover) -> NextVoters(Ballot(b).owner) : VOTERS);
    Ballot(b).is_recovered = Require(barrier_wait, Watermark(b) >= Ballot(b).barrier) &&
                             IsQuorum(complete, voters);
    When(KnowsChange(Ballot(b).owner) && Rule(new_quorum_to_recover))
      target = Max(target, WINDOW + 1);
      FindCompletePromises(b, target);
      Ballot(b).is_recovered = Ballot(b).is_recovered && IsQuorum(complete, NEW_VOTERS)
    End;
    When(Rule(reported_watermark_wait) && Watermark(b) < Ballot(b).reported_watermark)
      Ballot(b).is_recovered = false
    End;
    When(Ballot(b).is_recovered)
#ifdef REPAIR
      When(!Ballot(b).has_recovered) Ballot(b).recovered_watermark = Watermark(b) End;
      Ballot(b).has_recovered = true;
#endif
      for (i : Watermark(b) + 1 .. SLOTS) {
        Check(recovery, !deciding_ballot[i] || deciding_ballot[i] >= b)
      }
      skip
    End
  End
}

// ---- Learning ----

inline DiscardRecordsThrough(n, s) {
  for (i : 1 .. s) {
    Entry(n, i).value = 0; Entry(n, i).is_learned = false; Entry(n, i).ballot = 0;
    Entry(n, i).lost_ballot = 0; Entry(n, i).is_buffered = false
  }
}

// Advances the watermark over the slots whose values are known to be chosen.
inline AdvanceWatermark(n) {
  do
  :: node[n].watermark < SLOTS && Entry(n, node[n].watermark + 1).is_buffered ->
     node[n].watermark++;
     Entry(n, node[n].watermark).is_buffered = false;
     Entry(n, node[n].watermark).lost_ballot = 0;
     Check(agreement, Entry(n, node[n].watermark).value == Chosen(node[n].watermark))
  :: else -> break
  od;
  // Only a restart would read these records again. Clearing them merges equivalent states.
  When(!Has(may_restart, n))
    target = node[n].watermark;
    DiscardRecordsThrough(n, target);
    node[n].logged_watermark = 0;
    When(node[n].discarded_through <= node[n].watermark) node[n].discarded_through = 0 End
  End;
  highest_watermark = Max(highest_watermark, node[n].watermark);
  own = node[n].own_ballot;
  When(own) UpdateLeader(own) End
}

#define LogWatermark(n, s) \
  When(Has(may_restart, n)) node[n].logged_watermark = Max(node[n].logged_watermark, s) End

#define IsVoteUnreliable(n, s) \
  (!Entry(n, s).ballot || Entry(n, s).lost_ballot || Entry(n, s).ballot < node[n].lost_through)

// Node n receives a watermark from ballot b that covers s, the slot after its own watermark.
#define CanLearnFromWatermark(n, b, s) \
  (s <= Ballot(b).announced && b >= node[n].promised && node[n].own_ballot != b && \
   Require(watermark_ballot, Entry(n, s).ballot == b) && !IsVoteUnreliable(n, s))
inline OnWatermark(n) {
  StepDown(n);
  Entry(n, node[n].watermark + 1).is_buffered = true;
  AdvanceWatermark(n)
}

// Node n receives the chosen value of s, the slot after its watermark, from a peer.
inline OnLearned(n, s) {
  own = node[n].own_ballot;
  When(own && Slot(own, s).accepted_by)
    Goal(stale_leader_learns, deciding_ballot[s] > own && Slot(own, s).proposal == Chosen(s));
    When(Rule(overruled_step_down) && Slot(own, s).proposal != Chosen(s)) StepDown(n) End
  End;
  When(Entry(n, s).value != Chosen(s) || IsVoteUnreliable(n, s))
    Entry(n, s).value = Chosen(s);
    Entry(n, s).is_learned = true;
    LogWatermark(n, s)
  End;
  Entry(n, s).is_buffered = true;
  AdvanceWatermark(n)
}

// Node n installs a snapshot that covers the slots through s.
#define CanInstallSnapshot(n, s) (node[n].watermark < s && s <= highest_watermark)
inline OnSnapshotInstalled(n, s) {
  for (current : 1 .. s) {
    own = node[n].own_ballot;
    When(own && Slot(own, current).accepted_by && Rule(snapshot_step_down)) StepDown(n) End
  }
  DiscardRecordsThrough(n, s);
  node[n].discarded_through = Max(node[n].discarded_through, s);
  node[n].watermark = s;
  AdvanceWatermark(n)
}

// Node n restarts with a state machine that has applied the slots through `applied`. Values at or
// below the logged watermark count as chosen, and the acceptor no longer has their votes. The
// exception is `damaged_slot`, which is 0 if the log is intact.
inline Restart(n, applied, damaged_slot) {
  may_restart = may_restart & ~Only(n);
  StepDown(n);
  node[n].watermark = applied;
  for (i : 1 .. SLOTS) {
    Entry(n, i).is_buffered =
        applied < i && i <= node[n].logged_watermark && Entry(n, i).value &&
        Require(uncertain_slots, i != damaged_slot) &&
        (Entry(n, i).is_learned || Entry(n, i).ballot >= node[n].lost_through);
    When(Entry(n, i).is_buffered) Entry(n, i).ballot = 0 End
  }
  AdvanceWatermark(n)
}

// ---- Phase 1 ----

// Node n promises ballot b, and the candidate receives the promise. The message has room for the
// votes through slot `room`.
inline Promise(n, b, room) {
  When(node[n].own_ballot != b) StepDown(n) End;
  node[n].promised = b;
  Goal(second_promise, Has(Ballot(b).promised_by, n) && Watermark(b) > 0);
  Ballot(b).promised_by = Ballot(b).promised_by | Only(n);

  // Acceptor::ReportVotes() and Promises::Add(). Closed slots are omitted.
  last_voted = 0;
  for (i : 1 .. SLOTS + 1) {
    bound = 0;
    When(i > ClosedThrough(n) && i <= SLOTS)
      bound = Entry(n, i).lost_ballot;
      if
      :: !Entry(n, i).ballot ->
         When(Entry(n, i).is_buffered && Rule(withheld_chosen)) bound = ANY_BALLOT End
      :: Entry(n, i).ballot && i > room ->
         When(Rule(withheld_votes)) bound = Max(bound, Entry(n, i).ballot) End
      :: else ->
         When(Rule(highest_vote) || !Slot(b, i).highest_ballot)
           Slot(b, i).highest_ballot = Max(Slot(b, i).highest_ballot, Entry(n, i).ballot)
         End
      fi;
      When(bound || Slot(b, i).highest_ballot) last_voted = i End
    End;
    Slot(b, i).unreported[n] =
        (Rule(lost_through_bound) -> Max(bound, node[n].lost_through) : bound)
  }

  // Proposer::OnPromise(). The model accumulates the next slot and the barrier of a candidate.
  Goal(skipped_slot, ClosedThrough(n) >= Ballot(b).next_slot);
  Ballot(b).reported_watermark = Max(Ballot(b).reported_watermark, ClosedThrough(n));
  target = ClosedThrough(n) + 1;
  When(Rule(omitted_votes)) SkipToTarget(b) End;
  When(!Ballot(b).is_elected || last_voted >= Ballot(b).next_slot && Rule(late_votes))
    Ballot(b).barrier = Max(Ballot(b).barrier, Max(last_voted + 1, Ballot(b).next_slot))
  End;
  When(IsQuorumInAll(Ballot(b).promised_by, Ballot(b).owner)) Ballot(b).is_elected = true End;
  UpdateLeader(b)
}

#define MayLead(n) \
  (Has(NextVoters(n) | LatestVoters(n), n) && node[n].discarded_through <= node[n].watermark)
#define CanStartPrepare(n, b) \
  (!Ballot(b).is_started && Has(CANDIDATES(b), n) && b > node[n].promised && MayLead(n))
inline StartPrepare(n, b) {
  StepDown(n);
  Ballot(b).is_started = true;
  Ballot(b).owner = n;
  Ballot(b).next_slot = node[n].watermark + 1;
  node[n].own_ballot = b;
  Promise(n, b, SLOTS)
}

// A leader ignores a promise that it does not need, and it sends Prepare only to voters.
#define CanPromise(n, b) \
  (Ballot(b).needs_promises && n != Ballot(b).owner && b >= node[n].promised && \
   Has(VOTERS | LatestVoters(Ballot(b).owner), n))

// ---- Phase 2 ----

// An acceptor does not vote in closed slots, or against a value that it knows to be chosen.
#define CanAccept(n, b, s) \
  (s <= SLOTS && Slot(b, s).proposal && Entry(n, s).ballot != b && s > ClosedThrough(n) && \
   Require(promise_check, b >= node[n].promised) && \
   (!Entry(n, s).is_buffered || Entry(n, s).value == Slot(b, s).proposal))
inline OnAccept(n, b, s) {
  When(node[n].own_ballot != b) StepDown(n) End;
  node[n].promised = Max(node[n].promised, b);
  Entry(n, s).value = Slot(b, s).proposal;
  Entry(n, s).ballot = b;
  Entry(n, s).lost_ballot = 0;
  LogWatermark(n, (Rule(own_watermark) -> node[n].watermark : Ballot(b).announced));
  When(Slot(b, s).accepted_by) Slot(b, s).accepted_by = Slot(b, s).accepted_by | Only(n) End
}

#define CanPropose(b) \
  (Ballot(b).has_quorum_for_next_slot && Ballot(b).next_slot <= SLOTS && \
   Require(window_limit, Ballot(b).next_slot <= Watermark(b) + WINDOW))
// Proposes the reported value with the highest ballot, a no-op up to the barrier, or a command.
inline Propose(b, s) {
  if
  :: s > Ballot(b).barrier -> Slot(b, s).proposal = b
  :: s <= Ballot(b).barrier && !Slot(b, s).highest_ballot -> Slot(b, s).proposal = NO_OP
  :: else -> Slot(b, s).proposal = Slot(Slot(b, s).highest_ballot, s).proposal
  fi;
  Goal(reproposal, Slot(b, s).highest_ballot && deciding_ballot[s])
}

// The leader has received a quorum of Accepted messages, which may have taken any amount of time.
#define CanChoose(b, s) \
  (s <= SLOTS && Slot(b, s).accepted_by && IsQuorum(Slot(b, s).accepted_by, \
      (Rule(slot_configuration) -> VotersAt(Ballot(b).owner, s) : VOTERS)))
inline Choose(b, s) {
  Check(agreement, !Chosen(s) || Chosen(s) == Slot(b, s).proposal);
  When(!deciding_ballot[s] || b < deciding_ballot[s]) deciding_ballot[s] = b End;
  Goal(gap, s > Watermark(b) + 1);
  Goal(new_voters_choose, b > 1 && !IsQuorum(Slot(b, s).accepted_by, VOTERS));
  Slot(b, s).accepted_by = 0;
  self = Ballot(b).owner;
  Entry(self, s).is_buffered = true;
  AdvanceWatermark(self)
}

// ---- Processes ----

// The steps of the leader with ballot b.
proctype Leader(byte b) {
  end: do
  :: d_step {
       CanPropose(b) ->
       current = Ballot(b).next_slot;
       Propose(b, current);
       Ballot(b).next_slot++;
       self = Ballot(b).owner;
       Slot(b, current).accepted_by = Only(self);
       OnAccept(self, b, current);
       UpdateLeader(b)
     }
  // The Accept is sent before the leader's own vote is durable, so a crash can lose that vote.
  :: d_step {
       CanPropose(b) && Has(may_restart, Ballot(b).owner) ->
       current = Ballot(b).next_slot;
       Propose(b, current);
       self = Ballot(b).owner;
       StepDown(self)
     }
  :: d_step { CanChoose(b, 1) -> Choose(b, 1) }
  :: d_step { CanChoose(b, 2) -> Choose(b, 2) }
  :: d_step { CanChoose(b, 3) -> Choose(b, 3) }
  od
}

// The steps of node n that concern ballot b.
proctype Acceptor(byte n, b) {
  end: do
  :: d_step { CanStartPrepare(n, b) -> StartPrepare(n, b) }
  :: d_step { CanPromise(n, b) -> Promise(n, b, SLOTS) }
#ifdef SMALL_PROMISES
  :: d_step { CanPromise(n, b) -> Promise(n, b, 1) }
#endif
  :: d_step { CanAccept(n, b, 1) -> OnAccept(n, b, 1) }
  :: d_step { CanAccept(n, b, 2) -> OnAccept(n, b, 2) }
  :: d_step { CanAccept(n, b, 3) -> OnAccept(n, b, 3) }
  :: d_step { CanLearnFromWatermark(n, b, node[n].watermark + 1) -> OnWatermark(n) }
  od
}

proctype CatchUp(byte n) {
  end: do
  :: d_step {
       node[n].watermark < highest_watermark && node[n].watermark >= node[n].discarded_through ->
       current = node[n].watermark + 1;
       OnLearned(n, current)
     }
#ifdef SNAPSHOTS
  :: d_step { CanInstallSnapshot(n, 1) -> OnSnapshotInstalled(n, 1) }
  :: d_step { CanInstallSnapshot(n, 2) -> OnSnapshotInstalled(n, 2) }
#endif
  od
}

byte each_node, each_ballot;

// Must run in the first, atomic step of a model.
inline StartReplicas() {
  d_step {
    for (i : 0 .. NODES - 1) { node[i].promised = 1 }
    node[0].own_ballot = 1;
    Ballot(1).is_started = true;
    Ballot(1).is_elected = true;
    Ballot(1).next_slot = 1;
    Ballot(1).promised_by = VOTERS;
    UpdateLeader(1);
    skip
  }
  for (each_ballot : 1 .. BALLOTS) {
    run Leader(each_ballot);
    for (each_node : 0 .. NODES - 1) { run Acceptor(each_node, each_ballot) }
  }
  for (each_node : 0 .. NODES - 1) { run CatchUp(each_node) }
}
