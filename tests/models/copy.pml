// The copy of a range, page by page, while clients put and delete its keys and compact the history
// of the source (docs/internals/sharding-protocol.md). Pages end at any key and at any revision.
// move.pml covers the phases around the copy.
//
// Rules: import_cursor changes_in_page deletions_in_page keys_at_cursor compacted_cursor
// Rules: complete_cursor
// Goals: hand_over deletion_between_pages compaction_overtakes_copy
#include "common/check.pml"

#define KEYS 3
#define MAX_REVISION 4  // Each revision from 1 on changes one key.

mtype = {
  import_cursor, changes_in_page, deletions_in_page, keys_at_cursor, compacted_cursor,
  complete_cursor
};
mtype = { hand_over, deletion_between_pages, compaction_overtakes_copy };

hidden byte exact_copy;     // Invariant 3: The copy has the keys below k as of revision c.
hidden byte complete_copy;  // At the hand-over, the copy equals the source.

// The source. A value is the revision of the put, or 0 if the key does not exist.
typedef Keys { byte value[KEYS] };
Keys source[MAX_REVISION + 1];  // The keys as of each revision.
byte revision, compact_revision;
#define Changed(key, r) (source[r].value[key] != source[r - 1].value[key])

// The destination, and its cursor (k, c).
Keys copy;
byte next_key, cursor_revision;

#define ABSENT 255  // The page has no entry for the key. An entry with the value 0 is a deletion.
typedef Page { byte from_key, from_revision, to_key, to_revision, entry[KEYS] };
hidden Page current;  // Imported in the step that exports it.
Page delayed;         // Stays in the network, and may arrive at any time, repeatedly or never.

hidden byte k, r;

inline Write(key, new_value) {
  revision++;
  for (k : 0 .. KEYS - 1) { source[revision].value[k] = source[revision - 1].value[k] }
  source[revision].value[key] = new_value
}

proctype Client(byte key) {
  end: do
  :: d_step { revision < MAX_REVISION -> Write(key, revision) }
  :: d_step { revision < MAX_REVISION && source[revision].value[key] -> Write(key, 0) }
  od
}

#define IsCompacted (next_key > 0 && cursor_revision < compact_revision)

// Exports the page from the destination's cursor to the cursor (key, last). A copy without keys
// needs no history, so it starts at the newest revision.
#define CanExport(key, last) \
  (next_key <= key && cursor_revision <= last && last <= revision && \
   (next_key < key || cursor_revision < last) && (next_key > 0 || last == revision) && \
   Require(compacted_cursor, !IsCompacted))
inline Export(page, key, last) {
  page.from_key = next_key; page.from_revision = cursor_revision;
  page.to_key = key; page.to_revision = last;
  for (k : 0 .. KEYS - 1) {
    page.entry[k] = ABSENT;
    // The last change of each key that the destination already has. Compacted changes are gone.
    When(k < next_key && Rule(changes_in_page))
      for (r : Max(cursor_revision, compact_revision) + 1 .. last) {
        When(Changed(k, r) && (source[r].value[k] || Rule(deletions_in_page)))
          page.entry[k] = source[r].value[k]
        End
      }
      skip
    End;
    // Further keys, as of the revision at which those changes end.
    r = (Rule(keys_at_cursor) -> last : revision);
    When(next_key <= k && k < key && source[r].value[k]) page.entry[k] = source[r].value[k] End
  }
  skip
}

inline Import(page) {
  next_key = page.to_key;
  cursor_revision = page.to_revision;
  for (k : 0 .. KEYS - 1) {
    When(page.entry[k] != ABSENT) copy.value[k] = page.entry[k] End;
    Check(exact_copy, copy.value[k] == (k < next_key -> source[cursor_revision].value[k] : 0))
  }
  skip
}

proctype Exporter(byte key, last) {
  end: do
  :: d_step {
       CanExport(key, last) ->
       Export(current, key, last);
       Goal(deletion_between_pages, current.entry[0] == 0 && next_key < key);
       Import(current)
     }
  :: d_step { CanExport(key, last) && !delayed.to_key -> Export(delayed, key, last) }
  od
}

proctype Mover() {
  end: do
  :: d_step {
       delayed.to_key &&
       Require(import_cursor,
               delayed.from_key == next_key && delayed.from_revision == cursor_revision) ->
       Import(delayed)
     }
  :: d_step {
       compact_revision < revision ->
       compact_revision = revision;
       Goal(compaction_overtakes_copy, IsCompacted)
     }
  // The hand-over, if the range is frozen at the current revision.
  :: d_step {
       cursor_revision == revision && Require(complete_cursor, next_key == KEYS) ->
       Goal(hand_over, revision == MAX_REVISION && copy.value[0] && copy.value[1]);
       for (k : 0 .. KEYS - 1) { Check(complete_copy, copy.value[k] == source[revision].value[k]) }
       skip
     }
  od
}

init {
  byte key, last;
  atomic {
    run Mover();
    for (key : 1 .. KEYS) {
      run Client(key - 1);
      for (last : 0 .. MAX_REVISION) { run Exporter(key, last) }
    }
  }
}
