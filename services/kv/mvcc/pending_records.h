// Buffers changes to one engine column during StateMachine::Apply(). Later commands in the same
// batch see the buffered changes overlaid on the records in the engine.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_KV_MVCC_PENDING_RECORDS_H_
#define SYNOD_SERVICES_KV_MVCC_PENDING_RECORDS_H_

#include <optional>
#include <string>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {

class PendingRecords {
 public:
  using Bytes = std::optional<std::string>;  // nullopt if the record is erased
  using Map = absl::btree_map<std::string, Bytes>;

  // Returns null if `key` has no pending change.
  const Bytes* Find(absl::string_view key) const;
  void Set(absl::string_view key, Bytes bytes);

  // Merges the pending changes with the engine's records and visits the records in [lower, upper),
  // in order, until `visit` returns false. `walk_stored` must visit the engine's records in the
  // same range. Set() must not be called during the walk.
  absl::Status Walk(absl::string_view lower, absl::string_view upper,
                    absl::FunctionRef<absl::Status(Versions::BytesVisitor)> walk_stored,
                    Versions::BytesVisitor visit) const;

  // Undo() reverts all calls to Set() since the last Begin().
  void Begin() { undo_log_.clear(); }
  void Undo();

  bool empty() const { return records_.empty(); }
  const Map& records() const { return records_; }

 private:
  struct UndoRecord {
    std::string key;
    std::optional<Bytes> old_value;  // nullopt if the key had no pending change
  };

  Map records_;
  std::vector<UndoRecord> undo_log_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_PENDING_RECORDS_H_
