// A change of the voters, together with a change of leader and a read (docs/internals/protocol.md,
// "Reconfiguration"). The first leader proposes the change in slot 1, so it governs slot 3 if it
// is chosen. The core allows any change. Most of its rules matter only if an old and a new quorum
// can be disjoint, which would otherwise take two changes.
//
// Rules: window_limit slot_configuration new_quorum_to_propose new_quorum_to_recover late_votes
// Rules: reported_watermark_wait round_voters request_quorum
// Goals: new_voters_choose
byte old_voters, new_voters;

#define NODES 3
#define VOTERS old_voters
#define NEW_VOTERS new_voters
#define BALLOTS 2
#define SLOTS 3
#define CANDIDATES(b) Only(1)
#include "common/read.pml"

#define ALL_NODES (Only(0) | Only(1) | Only(2))

init {
  atomic {
    if
    :: old_voters = ALL_NODES; new_voters = Only(0)
    :: old_voters = ALL_NODES; new_voters = Only(1)
    :: old_voters = ALL_NODES; new_voters = Only(1) | Only(2)  // The leader is removed.
    :: old_voters = Only(0) | Only(1); new_voters = ALL_NODES  // A member is promoted.
    fi;
    StartReplicas();
    StartRead()
  }
}
