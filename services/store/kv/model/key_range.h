// Two representations of a key range: KeyRange follows the conventions of etcd requests, and Span
// has explicit lower and upper bounds.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_MODEL_KEY_RANGE_H_
#define SYNOD_SERVICES_STORE_KV_MODEL_KEY_RANGE_H_

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/container/inlined_vector.h"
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
  bool Contains(absl::string_view key) const {
    return key >= lower && (upper.empty() || key < upper);
  }
  friend bool operator==(const Span&, const Span&) = default;
};
Span SpanOf(const KeyRange& range);
Span Intersect(const Span& a, const Span& b);

// A set of keys, stored as disjoint, non-adjacent ranges.
//
// Not thread-safe.
class KeySet {
 public:
  // Adding an empty span is a no-op.
  void Add(Span span);
  void Add(const KeySet& other);

  bool Contains(absl::string_view key) const;
  // Returns true if the set contains every key in `span`.
  bool Covers(const Span& span) const;
  // Returns, in order, the first `limit` parts of the set that are in `span`.
  std::vector<Span> Within(const Span& span, size_t limit) const;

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

// Presents several sets as their union, without copying them.
class KeySetUnion {
 public:
  // `set` must outlive this object.
  void Add(const KeySet* set) { sets_.push_back(set); }

  bool Covers(const Span& span) const;
  // Returns a copy of the part of the union that is in `span`.
  KeySet Clip(const Span& span) const;

 private:
  absl::InlinedVector<const KeySet*, 4> sets_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MODEL_KEY_RANGE_H_
