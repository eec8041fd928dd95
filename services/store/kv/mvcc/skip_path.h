// Skip pointers that let a historical read traverse many versions of one key in a few steps.
//
// Each key has a list of history records, newest first. Each record also has a skip pointer to an
// older record, as in a skew-binary random-access list. The list is divided into complete binary
// trees, and a SkipPath holds the roots of these trees. Only the two newest trees may have the same
// height. If they do, adding a record merges them into one tree, with the new record as its root.
// Otherwise, the new record forms a tree of its own. In both cases, the new record's skip pointer
// refers to the root of the next older tree.
//
// A read finds the oldest record above a given revision in O(log n) steps. The SkipPath has O(log
// n) entries and is stored with the key's newest version, so a write does not need to read any
// history records.
//
// Source: Myers, "An applicative random-access stack", Information Processing Letters 17 (1983).
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_SKIP_PATH_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_SKIP_PATH_H_

#include <cstdint>
#include <string>

#include "absl/container/inlined_vector.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::kv {

class SkipPath {
 public:
  // Adds the record at `position` (a revision and sub-revision), which must be newer than all
  // previous records. Drops roots at or below `compact_revision`, because reads no longer visit
  // them.
  void Push(Position position, Revision compact_revision);

  // Returns the skip pointer of the newest record, that is, the position of the second newest root.
  // Returns Position() if there are fewer than two roots.
  Position skip_pointer() const;

  bool has_single_record() const { return roots_.size() == 1 && roots_.front().height == 1; }

  std::string Encode() const;

  // Returns false unless `bytes` is exactly one encoded path.
  bool Parse(absl::string_view bytes);

 private:
  struct Root {
    Position position;
    uint8_t height = 1;  // the tree holds 2^height - 1 records
  };

  absl::InlinedVector<Root, 8> roots_;  // oldest first, so that Push() appends
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_SKIP_PATH_H_
