// The state of a range read whose key-value pairs are produced in pieces. ReadView::BeginRange()
// determines the size of every pair, and ReadView::ContinueRange() reads the pairs.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_READ_RANGE_CURSOR_H_
#define SYNOD_SERVICES_STORE_KV_READ_RANGE_CURSOR_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/functional/function_ref.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

struct RangeCursor {
  RangeRequest request{};  // `revision` must be positive
  int64_t remaining_pairs = 0;

  // The remaining pairs start at `next_key` if they are in ascending key order. Otherwise,
  // `sorted_index` lists their keys and versions, starting at `index_offset`.
  std::string next_key{};
  std::string sorted_index{};
  size_t index_offset = 0;
  // Must be set to continue on a newer view, in which garbage collection may have moved values.
  bool has_changed_view = false;
  std::string lost_key{};  // See ReadLimits.
  // The number of values to read before checking again whether values are in the page cache.
  int64_t values_until_sample = 0;
};

// Receives the pairs of a range in order. The arguments are valid only during the call.
struct RangeSinks {
  // Receives whole pairs until it returns false. Not called if `reads_values` is false.
  absl::FunctionRef<bool(const KeyValueView& pair)> pair;
  // Receives the remaining pairs without their values.
  absl::FunctionRef<void(const KeyValueView& pair, size_t value_bytes)> size;
  bool reads_values = true;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_RANGE_CURSOR_H_
