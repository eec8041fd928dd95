// A set of keys, stored as disjoint, non-adjacent ranges.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_KV_MODEL_KEY_SET_H_
#define SYNOD_SERVICES_KV_MODEL_KEY_SET_H_

#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/kv/model/key_range.h"

namespace synod::kv {

class KeySet {
 public:
  // Adding an empty span is a no-op.
  void Add(Span span);
  void Add(const KeySet& other);

  bool Contains(absl::string_view key) const;
  // Returns true if the set contains every key in `span`.
  bool Covers(const Span& span) const;

  // Returns the first gap at or after `from`, where a gap is a maximal span of keys that are not in
  // the set. Returns nullopt if the set contains all keys >= `from`.
  std::optional<Span> NextGap(absl::string_view from) const;

 private:
  // Maps each lower bound to its exclusive upper bound. An empty upper bound means no bound.
  using Ranges = std::map<std::string, std::string, std::less<>>;

  // Returns the range that contains `key`, or end().
  Ranges::const_iterator Find(absl::string_view key) const;

  Ranges ranges_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MODEL_KEY_SET_H_
