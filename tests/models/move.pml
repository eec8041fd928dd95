// The moves of one range between two shards (docs/internals/sharding-protocol.md): copy, freeze,
// unfreeze, hand-over, abort and purge, in any order that the map allows, including a move back.
// The range has one key. copy.pml covers the pages of a longer range.
//
// The root and each shard are linearizable state machines, and each d_step applies one command.
// Every map and every Purge that was ever sent may arrive at any later time, repeatedly or never.
//
// Rules: map_version newer_map freeze same_freeze frozen_revision_limit status_in_phase
// Rules: final_cursor raise_revision import_copy_id purge_phase purge_after_compaction
// Rules: purge_before_reuse old_request_id future_request_id
// Goals: move_after_unfreeze move_after_abort move_back purge_after_move late_page
#include "common/check.pml"

#define MAX_VERSION 8  // Maps are numbered from 0.
#define MAX_WRITES 2

mtype = {
  map_version, newer_map, freeze, same_freeze, frozen_revision_limit, status_in_phase,
  final_cursor, raise_revision, import_copy_id, purge_phase, purge_after_compaction,
  purge_before_reuse, old_request_id, future_request_id
};
mtype = { move_after_unfreeze, move_after_abort, move_back, purge_after_move, late_page };

// The numbers refer to the invariants in docs/internals/sharding-protocol.md.
hidden byte single_owner;    // 1, 2: At most one shard serves the key.
hidden byte latest_value;    // 3, 6: That shard has the value of the last write.
hidden byte revision_order;  // 4: The final revision separates the revisions of the two owners.
hidden byte history;         // 5: The previous owner serves its history until it is compacted.
hidden byte at_most_once;    // 7: The retry of a write does not execute in the other shard.

mtype = { STABLE, COPYING, FROZEN, MOVED, PURGING };
typedef Map {
  mtype phase = STABLE;
  bit owner;
  byte phase_version;
  byte copy_id;
  byte final_revision
};
Map maps[MAX_VERSION + 1];  // All maps that the root has committed.
byte root_version;

typedef Shard {
  byte version;  // The installed map's version.
  byte revision = 1;
  byte compact_revision;
  byte frozen_revision;  // Nonzero in the source of a frozen range.
  byte copy_id;          // Nonzero in the destination of a move.
  byte cursor;           // The revision of the copy, or 0 before the first page.
  bool is_purged;        // The purge of the current phase is complete.
  byte value             // The revision of the last put, or 0 if the key does not exist.
};
Shard shard[2];
#define MapOf(n) maps[shard[n].version]
#define IsMoving(map) (map.phase == COPYING || map.phase == FROZEN)
#define Serves(n) (MapOf(n).owner == n && Require(freeze, MapOf(n).phase != FROZEN))

// The clients' view: the number of writes, and the result, request ID and shard of the last one.
byte writes, last_value, last_id_revision, last_shard;

// The statuses that a coordinator has received. They may be arbitrarily old.
typedef Status { byte version, frozen_revision, cursor };
Status status[2];

typedef Page { byte copy_id, to, value };
Page delayed;  // The first page of a copy, which stays in the network.

hidden byte k, served;

inline CheckInvariants() {
  Check(single_owner, !(Serves(0) && Serves(1)));
  for (k : 0 .. 1) {
    When(Serves(k))
      Check(latest_value, shard[k].value == last_value);
      Check(revision_order, shard[k].revision > MapOf(k).final_revision);
      Check(at_most_once, k == last_shard || !writes || last_id_revision > shard[k].revision ||
                          Rule(old_request_id) && last_id_revision <= MapOf(k).final_revision)
    End;
    // The source may not have learned of the hand-over yet.
    When(maps[root_version].phase == MOVED && maps[root_version].owner != k && MapOf(k).owner == k)
      served = (shard[k].frozen_revision && Rule(frozen_revision_limit) ->
                shard[k].frozen_revision : shard[k].revision);
      Check(revision_order, served <= maps[root_version].final_revision)
    End;
    // Only in the phase MOVED does a shard serve or redirect reads of the previous owner's history.
    Check(history, MapOf(k).phase == MOVED || !MapOf(k).final_revision ||
                   shard[k].compact_revision > MapOf(k).final_revision)
  }
  skip
}

// ---- The shards ----

#define RaiseRevision(n, r) shard[n].revision = Max(shard[n].revision, r)

// Shard n installs the map with version v. It may have skipped earlier maps.
inline InstallMap(n, v) {
  When(Rule(raise_revision))
    When(maps[v].owner == n && MapOf(n).owner != n) shard[n].revision++ End;
    RaiseRevision(n, maps[v].final_revision + 1)
  End;
  if
  :: !IsMoving(maps[v]) || maps[v].owner == n -> shard[n].copy_id = 0; shard[n].cursor = 0
  :: else ->
     When(shard[n].copy_id != maps[v].copy_id) shard[n].cursor = 0 End;
     shard[n].copy_id = maps[v].copy_id
  fi;
  if
  :: maps[v].phase != FROZEN || maps[v].owner != n -> shard[n].frozen_revision = 0
  :: else ->
     When(!shard[n].frozen_revision || maps[v].phase_version > shard[n].version ||
          !Rule(same_freeze))
       shard[n].frozen_revision = shard[n].revision
     End
  fi;
  When(maps[v].phase_version != MapOf(n).phase_version) shard[n].is_purged = false End;
  shard[n].version = v;
  CheckInvariants()
}

// A client puts the key, or deletes it if it exists. Its request ID carries a revision, which is
// the highest that the shard accepts.
inline Write(n) {
  writes++;
  last_id_revision = shard[n].revision + (Rule(future_request_id) -> 0 : 2);
  last_shard = n;
  shard[n].revision++;
  shard[n].value = (shard[n].value -> 0 : shard[n].revision);
  last_value = shard[n].value;
  CheckInvariants()
}

// Shard n exports the page that continues the copy of the other shard.
#define LastRevision(n) (shard[n].frozen_revision -> shard[n].frozen_revision : shard[n].revision)
#define CanExport(n) \
  (IsMoving(MapOf(n)) && MapOf(n).owner == n && MapOf(n).copy_id == shard[1 - n].copy_id && \
   shard[1 - n].cursor < LastRevision(n))

// The first page does not mention a key that does not exist.
#define Import(n, to, new_value) \
  When(shard[n].cursor || new_value) shard[n].value = new_value End; \
  shard[n].cursor = to; \
  RaiseRevision(n, to); \
  CheckInvariants()

bool has_other_write;

proctype Store(bit n) {
  end: do
  :: d_step { Serves(n) && writes < MAX_WRITES -> Write(n) }
  // A write to another range raises the revision of a frozen source.
  :: d_step {
       shard[n].frozen_revision && !has_other_write ->
       has_other_write = true;
       shard[n].revision++;
       CheckInvariants()
     }
  // A Sync reports that a client has compacted the history of the previous owner.
  :: d_step {
       maps[root_version].phase == MOVED &&
       shard[n].compact_revision <= maps[root_version].final_revision ->
       shard[n].compact_revision = maps[root_version].final_revision + 1;
       RaiseRevision(n, shard[n].compact_revision);
       CheckInvariants()
     }
  // A page is imported at once. One page may also be delayed.
  :: d_step { CanExport(n) -> Import(1 - n, LastRevision(n), shard[n].value) }
  :: d_step {
       CanExport(n) && !shard[1 - n].cursor && shard[n].value && !delayed.copy_id ->
       delayed.copy_id = MapOf(n).copy_id;
       delayed.to = LastRevision(n);
       delayed.value = shard[n].value
     }
  :: d_step {
       delayed.copy_id && maps[delayed.copy_id].owner != n && !shard[n].cursor &&
       Require(import_copy_id, delayed.copy_id == shard[n].copy_id) ->
       Goal(late_page, maps[root_version].phase == PURGING);
       Import(n, delayed.to, delayed.value)
     }
  // A coordinator receives a status. The model keeps only those that could permit a hand-over.
  :: d_step {
       maps[root_version].phase == FROZEN && (shard[n].frozen_revision || shard[n].cursor) ->
       status[n].version = shard[n].version;
       status[n].frozen_revision = shard[n].frozen_revision;
       status[n].cursor = shard[n].cursor
     }
  od
}

bool has_older_map;

// The calls to shard n that stem from the map with version v.
proctype Calls(bit n; byte v) {
  end: do
  :: d_step { shard[n].version < v && v <= root_version -> InstallMap(n, v) }
  // Without the rule, one older map is enough. Repeated changes of the owner would never end.
  :: d_step {
       v < shard[n].version && !Rule(newer_map) && !has_older_map ->
       has_older_map = true;
       InstallMap(n, v)
     }
  :: d_step {
       maps[v].phase == PURGING && maps[v].owner != n &&
       Require(purge_phase, MapOf(n).phase_version == maps[v].phase_version) ->
       shard[n].value = 0;
       shard[n].is_purged = true;
       CheckInvariants()
     }
  od
}

// ---- The coordinators ----

// The root commits a map that was derived from version v, which must be the newest.
#define CanChange(v, old_phase) \
  (v <= root_version && root_version < MAX_VERSION && maps[v].phase == old_phase && \
   Require(map_version, v == root_version))
#define Newest maps[root_version]
inline ChangeMap(v, new_phase) {
  root_version++;
  Newest.owner = maps[v].owner;
  Newest.copy_id = maps[v].copy_id;
  Newest.final_revision = maps[v].final_revision;
  Newest.phase = new_phase;
  Newest.phase_version = (new_phase == maps[v].phase -> maps[v].phase_version : root_version);
  // No coordinator accepts the statuses of an earlier phase. Clearing them merges equal states.
  When(Rule(status_in_phase) && Newest.phase_version == root_version)
    for (k : 0 .. 1) { status[k].version = 0; status[k].frozen_revision = 0; status[k].cursor = 0 }
    skip
  End
}

#define Source status[maps[v].owner]
#define Destination status[1 - maps[v].owner]
#define IsInPhase(state) Require(status_in_phase, state.version >= maps[v].phase_version)
#define HasCompacted(n) (IsInPhase(shard[n]) && shard[n].compact_revision > maps[v].final_revision)

// Any coordinator whose newest map has version v. It may have been deposed long ago.
proctype Coordinator(byte v) {
  end: do
  :: d_step { CanChange(v, STABLE) -> ChangeMap(v, COPYING); Newest.copy_id = root_version }
  :: d_step { CanChange(v, COPYING) -> ChangeMap(v, FROZEN) }
  // The freeze times out.
  :: d_step { CanChange(v, FROZEN) -> ChangeMap(v, COPYING) }
  // Another part of the map changes, such as the URLs of a shard.
  :: d_step { CanChange(v, FROZEN) && maps[v].phase_version == v -> ChangeMap(v, FROZEN) }
  // The move is aborted, or restarted after a compaction.
  :: d_step { CanChange(v, COPYING) || CanChange(v, FROZEN) -> ChangeMap(v, PURGING) }
  // The hand-over.
  :: d_step {
       CanChange(v, FROZEN) && IsInPhase(Source) && IsInPhase(Destination) &&
       Source.frozen_revision && Destination.cursor &&
       Require(final_cursor, Destination.cursor == Source.frozen_revision) ->
       Goal(move_after_unfreeze, maps[v].phase_version > maps[v].copy_id + 1 && writes);
       Goal(move_after_abort, maps[v].copy_id > 1 && !maps[v].final_revision && writes);
       Goal(move_back, maps[v].owner == 1 && last_shard == 1);
       served = Source.frozen_revision;
       ChangeMap(v, MOVED);
       Newest.owner = 1 - Newest.owner;
       Newest.final_revision = served;
       CheckInvariants()
     }
  // The next two conditions stay true until the phase ends, so the age of a status is irrelevant.
  :: d_step {
       CanChange(v, MOVED) && IsInPhase(shard[0]) && IsInPhase(shard[1]) &&
       Require(purge_after_compaction, HasCompacted(0) && HasCompacted(1)) ->
       ChangeMap(v, PURGING)
     }
  :: d_step {
       CanChange(v, PURGING) &&
       Require(purge_before_reuse,
               IsInPhase(shard[1 - maps[v].owner]) && shard[1 - maps[v].owner].is_purged) ->
       Goal(purge_after_move, last_shard == 1);
       ChangeMap(v, STABLE)
     }
  od
}

init {
  byte v;
  atomic {
    run Store(0);
    run Store(1);
    for (v : 0 .. MAX_VERSION) { run Coordinator(v); run Calls(0, v); run Calls(1, v) }
  }
}
