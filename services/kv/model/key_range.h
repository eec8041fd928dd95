// Two representations of a key range: KeyRange follows the conventions of etcd requests, and Span
// has explicit lower and upper bounds.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_KV_MODEL_KEY_RANGE_H_
#define SYNOD_SERVICES_KV_MODEL_KEY_RANGE_H_

#include <string>

#include "absl/strings/string_view.h"

namespace synod::kv {

// A key range as specified in an etcd request.
struct KeyRange {
  absl::string_view key;
  // Exclusive upper bound. If it is empty, the range contains only `key`. If it is "\0", the range
  // contains all keys >= `key`.
  absl::string_view range_end;
};

bool Contains(const KeyRange& range, absl::string_view key);

// The half-open range [lower, upper). An empty `upper` means no upper bound.
struct Span {
  std::string lower;
  std::string upper;

  bool empty() const { return !upper.empty() && upper <= lower; }
};
Span SpanOf(const KeyRange& range);
Span Intersect(const Span& a, const Span& b);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MODEL_KEY_RANGE_H_
