// Node 1 loses all votes and remembers only its promise. Its promises report `lost_through` until
// it has caught up with a newer leader (docs/internals/protocol.md, "When lost votes become
// irrelevant"). The first leader raises its ballot to allow that, and node 2 may then take over.
//
// Rules: lost_through_bound repair_ballot repair_catch_up
// Goals: repaired
#define NODES 3
#define VOTERS 7
#define BALLOTS 3
#define SLOTS 2
#define CANDIDATES(b) (b == 2 -> Only(0) : Only(2))
#define REPAIR
mtype = { repair_ballot, repair_catch_up, repaired };
#include "common/replica.pml"

bool has_lost_votes;

// Node n has received a heartbeat that ballot b sent after it had completed recovery.
#define CanRepair(n, b) \
  (node[n].lost_through && Ballot(b).has_recovered && \
   Require(repair_ballot, b > node[n].lost_through) && \
   Require(repair_catch_up, node[n].watermark >= Ballot(b).recovered_watermark))

proctype Repair(byte n) {
  end: do
  :: d_step {
       !has_lost_votes ->
       has_lost_votes = true;
       DiscardRecordsThrough(n, SLOTS);
       node[n].lost_through = node[n].promised;
       Restart(n, 0, 0)
     }
  :: d_step {
       CanRepair(n, 1) || CanRepair(n, 2) || CanRepair(n, 3) ->
       node[n].lost_through = 0;
       Goal(repaired, true)
     }
  od
}

init { atomic { StartReplicas(); run Repair(1) } }
