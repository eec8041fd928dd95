// A deposed leader catches up before it notices the new ballot (docs/internals/protocol.md, "What a
// watermark proves"). Its watermark must not mislead a node that has only seen the old ballot.
// That node is outside the new leader's quorum, so three voters are not enough. Node 3 is a
// non-voting member.
//
// Rules: overruled_step_down snapshot_step_down
// Goals: stale_leader_learns
#define NODES 4
#define VOTERS 7
#define BALLOTS 2
#define SLOTS 2
#define CANDIDATES(b) 3
#define SNAPSHOTS
#include "common/replica.pml"

init { atomic { StartReplicas() } }
