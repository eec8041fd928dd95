// Records of one column that an Apply has written or erased and the engine does not have yet: later
// commands read through them.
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
  using Bytes = std::optional<std::string>;  // none: erased
  using Map = absl::btree_map<std::string, Bytes>;

  // Null when the engine's record counts.
  const Bytes* Find(absl::string_view key) const;
  void Set(absl::string_view key, Bytes bytes);

  // Visits what there is in [lower, upper), in order, until `visit` returns false; `walk_stored`
  // does so with the engine's records alone. Nothing may be set meanwhile.
  absl::Status Walk(absl::string_view lower, absl::string_view upper,
                    absl::FunctionRef<absl::Status(Versions::BytesVisitor)> walk_stored,
                    Versions::BytesVisitor visit) const;

  // Undo takes back what was set since Begin.
  void Begin() { overwritten_.clear(); }
  void Undo();

  bool empty() const { return records_.empty(); }
  const Map& records() const { return records_; }
  Map& records() { return records_; }

 private:
  struct Overwritten {
    std::string key;
    std::optional<Bytes> before;  // none: it was not pending
  };

  Map records_;
  std::vector<Overwritten> overwritten_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_PENDING_RECORDS_H_
