// Caches the number of keys that recently counted ranges had at a past revision. Such a number
// never changes. Each page of a list counts all remaining keys, so the next page only has to
// subtract the keys in between.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_KV_MVCC_COUNT_CACHE_H_
#define SYNOD_SERVICES_KV_MVCC_COUNT_CACHE_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "services/kv/model/key_range.h"
#include "services/kv/mvcc/format.h"

namespace synod::kv {

class CountCache {
 public:
  struct Entry {
    Position read_bound;
    Span span;
    int64_t count = 0;
  };

  // Returns the smallest range that contains `span` and has the same upper bound and read bound.
  std::optional<Entry> Find(Position read_bound, const Span& span) const {
    absl::MutexLock lock(&mutex_);
    const Entry* best = nullptr;
    for (const Entry& entry : entries_) {
      if (entry.read_bound == read_bound && entry.span.upper == span.upper &&
          entry.span.lower <= span.lower &&
          (best == nullptr || entry.span.lower > best->span.lower)) {
        best = &entry;
      }
    }
    return best == nullptr ? std::nullopt : std::optional(*best);
  }

  // Evicts the oldest entry if the cache is full. Ignores a range with very long bounds.
  void Insert(Entry entry) {
    if (entry.span.lower.size() + entry.span.upper.size() > kMaxSpanBytes) return;
    absl::MutexLock lock(&mutex_);
    if (entries_.size() == kMaxEntries) entries_.pop_front();
    entries_.push_back(std::move(entry));
  }

 private:
  static constexpr size_t kMaxEntries = 256;
  static constexpr size_t kMaxSpanBytes = 8 << 10;

  mutable absl::Mutex mutex_;
  std::deque<Entry> entries_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_COUNT_CACHE_H_
