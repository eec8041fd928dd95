// An index of key ranges. Given a key, it finds the ranges that contain the key without scanning
// all ranges.
//
// The index is an interval tree (Cormen et al., Introduction to Algorithms, section 14.3), balanced
// as a treap. The priorities are unpredictable, so a client cannot choose keys that make the tree
// degenerate into a list. Ranges are visited in a deterministic order: by lower bound, then by
// insertion order.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_WATCH_RANGE_INDEX_H_
#define SYNOD_SERVICES_STORE_WATCH_RANGE_INDEX_H_

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "common/base/random.h"

namespace synod::watch {

// Base class for the entries of a RangeIndex. An entry can be in only one index at a time.
class IndexedRange {
 public:
  // Covers the keys in [lower, upper). An empty `upper` means that there is no upper bound.
  IndexedRange(std::string lower, std::string upper)
      : lower_(std::move(lower)), upper_(std::move(upper)) {}
  IndexedRange(const IndexedRange&) = delete;
  IndexedRange& operator=(const IndexedRange&) = delete;

  const std::string& lower() const { return lower_; }
  const std::string& upper() const { return upper_; }
  bool Contains(absl::string_view key) const {
    return lower_ <= key && (upper_.empty() || key < upper_);
  }

 private:
  friend class RangeIndex;

  const std::string lower_;
  const std::string upper_;
  uint64_t sequence_ = 0;  // Insertion sequence number.
  uint64_t priority_ = 0;  // Treap priority. At least as high as the priority of each child.
  IndexedRange* left_ = nullptr;
  IndexedRange* right_ = nullptr;
  const IndexedRange* max_upper_ = nullptr;  // Range with the highest upper bound in this subtree.
};

class RangeIndex {
 public:
  using RangeVisitor = absl::FunctionRef<void(IndexedRange*)>;

  size_t size() const { return size_; }

  // Adds `range` without taking ownership. The range must be removed before it is destroyed.
  void Add(IndexedRange* range);
  // Precondition: `range` is in this index.
  void Remove(IndexedRange* range);

  // Visits the ranges that overlap [lower, upper). `visit` must not modify the index.
  void VisitOverlapping(absl::string_view lower, absl::string_view upper, RangeVisitor visit) const;
  void VisitAll(RangeVisitor visit) const { VisitOverlapping({}, {}, visit); }

 private:
  using Halves = std::pair<IndexedRange*, IndexedRange*>;

  static bool Less(const IndexedRange& a, const IndexedRange& b);
  static void UpdateMaxUpper(IndexedRange* range);
  // Splits `tree` into the ranges ordered before `pivot` and the remaining ranges.
  static Halves Split(IndexedRange* tree, const IndexedRange& pivot);
  static IndexedRange* Join(IndexedRange* left, IndexedRange* right);
  static IndexedRange* Insert(IndexedRange* tree, IndexedRange* range);
  static IndexedRange* Erase(IndexedRange* tree, const IndexedRange* range);
  static void Visit(IndexedRange* tree, absl::string_view lower, absl::string_view upper,
                    RangeVisitor visit);

  IndexedRange* root_ = nullptr;
  size_t size_ = 0;
  uint64_t last_sequence_ = 0;
  Random random_{RandomNumber()};
};

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_STORE_WATCH_RANGE_INDEX_H_
