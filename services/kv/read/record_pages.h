// Reads a state as a sequence of records that does not depend on the replica's layout. Damaged
// replicas can therefore take turns to supply it. StoreImporter (store_import.h) rebuilds the
// state.
//
// The first byte of a record's key is its section. All values are inline. See mvcc/format.h.
//
//   kMetaSection     key           -> a record of kMeta that cannot be derived from the keys
//   kKeySection      key           -> a NewestRecord with the version at the compaction revision;
//                                     may be omitted if the key has changed since
//   kChangeSection   position, key -> a HistoryRecord for one key, from the compaction revision on;
//                                     `replaced` is set only for a version of the key section
//
// Keys are thus read from kCurrent and changes from kHistory, even if the other column is damaged.
// Only a bulk delete needs both.
//
// In a shard, the key section also holds the imported versions, whatever their revision. Imports
// and purges cannot be rolled back, so only a replica that has applied the same ones supplies keys
// and changes.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_KV_READ_RECORD_PAGES_H_
#define SYNOD_SERVICES_KV_READ_RECORD_PAGES_H_

#include <cstddef>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "services/kv/mvcc/format.h"

namespace synod::kv {

class Versions;

enum RecordSection : char { kMetaSection = '1', kKeySection, kChangeSection, kEndOfRecords };

// A point in the records of the state that has the given slot and revisions.
struct RecordCursor {
  enum class Scope {
    kPage,
    kOneKey,  // Looks up one key of the key section, which avoids the tables with older versions.
    kUnprovenPage,  // Also accepts the keys and metadata of any older state.
  };

  Slot applied;
  Revision revision = 0;
  Revision compact_revision = 0;
  Revision lost_revision = 0;  // Zero, or `compact_revision` if its changes are omitted too.
  std::string next_key = {kMetaSection};
  // Lets the first record have a damaged value. Its version then keeps its address, for the size.
  bool accepts_lost_value = false;
  Scope scope = Scope::kPage;
  int64_t shard_change_count = 0;  // See KeyOwnership::change_count.

  bool is_done() const { return next_key.starts_with(kEndOfRecords); }
  // Returns the position of the next record of the change section.
  Position next_change() const;
  // Omits the history through `last_revision`. The records that have been read become invalid.
  void DropHistory(Revision last_revision) { compact_revision = lost_revision = last_revision; }
};

struct RecordPage {
  std::vector<std::pair<std::string, std::string>> records;  // Sorted by key.
  std::string next_key;  // Not greater than the cursor's if the replica cannot contribute.
  Slot applied{};        // The slot of the replica that supplied the page.
};

// Returns about `max_bytes` of records. `versions` is at `state`, which may be before or after the
// state of `cursor`. The page ends before the first record that is damaged or that `state` lacks.
RecordPage ReadRecordPage(const Versions& versions, const State& state, const RecordCursor& cursor,
                          size_t max_bytes);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_READ_RECORD_PAGES_H_
