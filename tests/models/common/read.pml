// One linearizable read, which may begin at any time on any node. Reads do not affect each other,
// except that they share rounds. A model includes this file instead of replica.pml.
//
//   EARLIER_ROUND  Optional. Another read may start a round before this read begins.
mtype = {
  round_quorum, fresh_round, round_number, heartbeat_check, round_after_recovery, round_voters,
  request_promise, request_quorum, request_after_recovery
};
mtype = { read_by_round, read_by_request, read_at_deposed_leader };
#include "replica.pml"

hidden byte linearizability;  // The read sees every write that was acknowledged before it began.

byte read_ballot;   // The ballot of the leader that serves the read and runs the round, or 0.
byte last_write;    // The last write that was acknowledged when the read began. 0 until then.
byte confirmed_by;  // The set that contains the reader if its request confirms the leader.
bool is_in_round;   // The read waits for the acknowledgments of the round.

// The newest round of heartbeats.
byte round_index, round_configuration, round_acks;

// The slot holds a write, and some node may have applied and acknowledged it.
#define IsWrite(s) (s <= highest_watermark && Chosen(s) != NO_OP)
#define LastWrite (IsWrite(3) -> 3 : (IsWrite(2) -> 2 : IsWrite(1)))
#define MayServe(b) (Ballot(b).is_elected && (read_ballot == 0 || read_ballot == b))

// The read is served on a replica that has applied the slots through `index`.
#define CompleteRead(index) Check(linearizability, (index) >= last_write)

inline StartRound(b) {
  read_ballot = b;
  round_index = Watermark(b);
  round_configuration = (Rule(round_voters) -> NextVoters(Ballot(b).owner) : VOTERS);
  round_acks = Only(Ballot(b).owner) | (Rule(round_number) -> 0 : round_acks)
}

proctype Reader(byte n, b) {
  end: do
  // The read begins on node n and is sent to the leader with ballot b, which may have been deposed.
  // The model skips the reads that cannot fail because the leader already knows the last write.
  :: d_step {
       !last_write && MayServe(b) && LastWrite > (round_acks -> round_index : Watermark(b)) ->
       read_ballot = b;
       last_write = LastWrite;
       When(n != Ballot(b).owner && Require(request_promise, node[n].promised <= b))
         confirmed_by = Only(n)
       End;
       Goal(read_at_deposed_leader, Ballot(b).is_recovered && Watermark(b) < last_write)
     }
  // Node n acknowledges the heartbeat of the round.
  :: d_step {
       read_ballot == b && round_acks && !Has(round_acks, n) &&
       Require(heartbeat_check, b >= node[n].promised) ->
       round_acks = round_acks | Only(n)
     }
  od
}

proctype ReadIndex(byte b) {
  end: do
  // The leader replies immediately if it forms a quorum with the reader.
  :: d_step {
       confirmed_by && MayServe(b) && Require(request_after_recovery, Ballot(b).is_recovered) &&
       Require(request_quorum,
               IsQuorum(confirmed_by | Only(Ballot(b).owner), NextVoters(Ballot(b).owner))) ->
       Goal(read_by_request, b > 1);
       CompleteRead(Watermark(b))
     }
  // Otherwise, the read needs a round that starts after its arrival.
  :: d_step {
       last_write && !is_in_round && MayServe(b) &&
       Require(round_after_recovery, Ballot(b).is_recovered) ->
       When(Rule(fresh_round) || !round_acks) StartRound(b) End;
       is_in_round = true;
       confirmed_by = 0
     }
#ifdef EARLIER_ROUND
  :: d_step { !last_write && !round_acks && Ballot(b).is_recovered -> StartRound(b) }
#endif
  // The leader has received the acknowledgments, which may have taken any amount of time.
  :: d_step {
       is_in_round && MayServe(b) &&
       Require(round_quorum, IsQuorum(round_acks, round_configuration)) ->
       Goal(read_by_round, b > 1);
       CompleteRead(round_index)
     }
  od
}

inline StartRead() {
  for (each_ballot : 1 .. BALLOTS) {
    run ReadIndex(each_ballot);
    for (each_node : 0 .. NODES - 1) { run Reader(each_node, each_ballot) }
  }
}
