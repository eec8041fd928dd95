// A node restarts with one unreadable log record (docs/internals/protocol.md, "Lost votes"). An
// older record of the same slot may take its place. If the slot and the ballot of the record are
// still known, the node's promises withhold that slot. Otherwise, they report `lost_through`.
//
// Rules: lost_vote_bound withheld_chosen uncertain_slots
// Goals: older_vote_reappears
#define NODES 3
#define VOTERS 7
#define BALLOTS 2
#define SLOTS 2
#define CANDIDATES(b) 3
mtype = { lost_vote_bound, older_vote_reappears };
#include "common/replica.pml"

// The newest record of slot s is unreadable. If it is a vote, the log may still hold a vote at
// the ballot `older`. If it is a learned value, the log still holds the newest vote.
#define CanDamage(n, s, older) \
  (Has(may_restart, n) && Entry(n, s).value && \
   (!older || Slot(older, s).proposal && older < Entry(n, s).ballot && !Entry(n, s).is_learned))
inline Damage(n, s, older, is_identified) {
  Goal(older_vote_reappears, older && Slot(older, s).proposal != Entry(n, s).value);
  When(!Entry(n, s).is_learned)
    When(is_identified && Rule(lost_vote_bound)) Entry(n, s).lost_ballot = Entry(n, s).ballot End;
    Entry(n, s).ballot = older
  End;
  Entry(n, s).is_learned = false;
  Entry(n, s).value = (Entry(n, s).ballot -> Slot(Entry(n, s).ballot, s).proposal : 0);
  // A vote in a slot beyond the bound has logged the watermark, so the damage can leave a gap.
  node[n].logged_watermark = node[n].watermark;
  When(!is_identified)
    node[n].lost_through = node[n].promised;
    // Recovery suspects the votes that precede a lost batch, and gaps below the logged watermark.
    When(Entry(n, s).ballot || s <= node[n].logged_watermark)
      Entry(n, s).lost_ballot = node[n].promised
    End
  End;
  Restart(n, 0, s)
}

proctype Disk(byte n, s) {
  end: do
  :: d_step { CanDamage(n, s, 0) -> Damage(n, s, 0, true) }
  :: d_step { CanDamage(n, s, 1) -> Damage(n, s, 1, true) }
  :: d_step { CanDamage(n, s, 0) -> Damage(n, s, 0, false) }
  :: d_step { CanDamage(n, s, 1) -> Damage(n, s, 1, false) }
  od
}

init {
  atomic {
    select(each_node : 0 .. NODES - 1);
    may_restart = Only(each_node);
    run Disk(each_node, 1);
    run Disk(each_node, 2);
    StartReplicas()
  }
}
