// Ranges of keys, as requests name them and by their bounds.
//
// Thread-safety: pure functions.
#ifndef SYNOD_SERVICES_KV_KEY_RANGE_H_
#define SYNOD_SERVICES_KV_KEY_RANGE_H_

#include <string>

#include "absl/strings/string_view.h"

namespace synod::kv {

// The keys an etcd request names.
struct KeyRange {
  absl::string_view key;
  absl::string_view range_end;  // empty: `key` alone; "\0": all from `key` on; else excluded
};

bool Contains(const KeyRange& range, absl::string_view key);

// A range by its bounds; an empty `upper` means "to the end".
struct Span {
  std::string lower;
  std::string upper;

  bool empty() const { return !upper.empty() && upper <= lower; }
};
Span SpanOf(const KeyRange& range);
Span Intersect(const Span& a, const Span& b);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_KEY_RANGE_H_
