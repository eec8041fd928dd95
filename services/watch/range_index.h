// Ranges of keys, to find those that hold a key without a look at the others.
//
// An interval tree (Cormen et al., Introduction to Algorithms, section 14.3), balanced as a treap.
// The priorities are unpredictable, so a client cannot choose keys that make the tree a chain. The
// order of visits is deterministic: by lower end, and equal ones in the order of their addition.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_WATCH_RANGE_INDEX_H_
#define SYNOD_SERVICES_WATCH_RANGE_INDEX_H_

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "common/base/random.h"

namespace synod::watch {

// What an index holds derives from it. In one index at a time.
class IndexedRange {
 public:
  // The keys of [lower, upper); an empty `upper` means "to the end".
  IndexedRange(std::string lower, std::string upper)
      : lower_(std::move(lower)), upper_(std::move(upper)) {}
  IndexedRange(const IndexedRange&) = delete;
  IndexedRange& operator=(const IndexedRange&) = delete;

  bool Contains(absl::string_view key) const {
    return lower_ <= key && (upper_.empty() || key < upper_);
  }

 private:
  friend class RangeIndex;

  const std::string lower_;
  const std::string upper_;
  uint64_t order_ = 0;     // of its addition
  uint64_t priority_ = 0;  // not below those of its children
  IndexedRange* left_ = nullptr;
  IndexedRange* right_ = nullptr;
  const IndexedRange* max_upper_ = nullptr;  // of those below and itself, that with the highest end
};

class RangeIndex {
 public:
  using VisitRange = absl::FunctionRef<void(IndexedRange*)>;

  size_t size() const { return size_; }

  // It stays the caller's, and is removed before it is destroyed.
  void Add(IndexedRange* range);
  // Precondition: it was added.
  void Remove(IndexedRange* range);

  // Those that have a key in common with [lower, upper). `visit` does not change the index.
  void VisitOverlapping(absl::string_view lower, absl::string_view upper, VisitRange visit) const;
  void VisitAll(VisitRange visit) const { VisitOverlapping({}, {}, visit); }

 private:
  using Halves = std::pair<IndexedRange*, IndexedRange*>;

  static bool Less(const IndexedRange& a, const IndexedRange& b);
  static void Update(IndexedRange* range);
  // Those before `at`, and the others.
  static Halves Split(IndexedRange* tree, const IndexedRange& at);
  static IndexedRange* Join(IndexedRange* before, IndexedRange* after);
  static IndexedRange* Insert(IndexedRange* tree, IndexedRange* range);
  static IndexedRange* Erase(IndexedRange* tree, const IndexedRange* range);
  static void Visit(IndexedRange* tree, absl::string_view lower, absl::string_view upper,
                    VisitRange visit);

  IndexedRange* root_ = nullptr;
  size_t size_ = 0;
  uint64_t added_ = 0;
  Random random_{RandomNumber()};
};

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_WATCH_RANGE_INDEX_H_
