// Competing leaders, with promises that omit the votes in chosen slots and withhold the votes that
// do not fit (docs/internals/protocol.md, "Election"). Followers learn from watermarks and from
// peers.
//
// Rules: promise_check highest_vote omitted_votes withheld_votes watermark_ballot barrier_wait
// Goals: reproposal skipped_slot gap second_promise
#define NODES 3
#define VOTERS 7
#define BALLOTS 3
#define SLOTS 2
#define CANDIDATES(b) (b == 2 -> 3 : 7)  // Nodes 1 and 2 are interchangeable at ballot 2.
#define SMALL_PROMISES
#include "common/replica.pml"

init { atomic { StartReplicas() } }
