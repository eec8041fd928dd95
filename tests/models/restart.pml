// Restarts and snapshots. A node forgets the part of its watermark that it has not logged, or it
// loses its state machine after its log was truncated, so that its promises have to omit votes.
//
// Rules: own_watermark closed_slots
// Goals: watermark_regresses elected_without_state
#define NODES 3
#define VOTERS 7
#define BALLOTS 2
#define SLOTS 2
#define CANDIDATES(b) 3
#define SNAPSHOTS
mtype = { watermark_regresses, elected_without_state };
#include "common/replica.pml"

#define CanLoseState(n, s) (Has(may_restart, n) && s <= highest_watermark)
inline LoseState(n, s) {
  DiscardRecordsThrough(n, s);
  node[n].discarded_through = Max(node[n].discarded_through, s);
  Restart(n, 0, 0)
}

proctype Crash(byte n) {
  end: do
  // The state machine has applied nothing since the last snapshot.
  :: d_step {
       Has(may_restart, n) && node[n].discarded_through <= node[n].watermark ->
       current = node[n].watermark;
       target = node[n].discarded_through;
       Restart(n, target, 0);
       Goal(watermark_regresses, node[n].watermark < current)
     }
  // The log has been truncated through slot 1 or 2, and the state machine is lost. A crash during
  // the installation of a snapshot has the same effect.
  :: d_step { CanLoseState(n, 1) -> LoseState(n, 1) }
  :: d_step { CanLoseState(n, 2) -> LoseState(n, 2) }
  :: d_step {
       Ballot(2).is_elected && Has(Ballot(2).promised_by, n) &&
       node[n].watermark < node[n].discarded_through -> Goal(elected_without_state, true)
     }
  od
}

init {
  atomic {
    select(each_node : 0 .. NODES - 1);
    may_restart = VOTERS & ~Only(each_node);
    StartReplicas();
    for (each_node : 0 .. NODES - 1) { run Crash(each_node) }
  }
}
