// A linearizable read on the leader or on a follower, during a change of leader
// (docs/internals/protocol.md, "Reads").
//
// Rules: round_quorum fresh_round round_number heartbeat_check round_after_recovery
// Rules: request_promise request_after_recovery
// Goals: read_by_round read_by_request read_at_deposed_leader
#define NODES 3
#define VOTERS 7
#define BALLOTS 2
#define SLOTS 2
#define CANDIDATES(b) 3
#define EARLIER_ROUND
#include "common/read.pml"

init { atomic { StartReplicas(); StartRead() } }
