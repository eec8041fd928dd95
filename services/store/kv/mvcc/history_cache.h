// Caches what the pages of a list at a past revision would otherwise compute again:
//
//   - The number of keys in a range. Each page counts all remaining keys, so the next page only has
//     to subtract the keys in between.
//   - The first later change of each key, whose history record holds the version to return.
//
// Writes never invalidate an entry. The cache must be replaced when garbage collection rewrites
// history records, because they contain addresses in the value log.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_HISTORY_CACHE_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_HISTORY_CACHE_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::kv {

// The first encoded HistoryRecord of each key in a part of the history that starts at a read bound.
class FirstChanges {
 public:
  static constexpr size_t kMaxBytes = 8 << 20;
  using Records = std::vector<std::pair<std::string, std::string>>;  // keys and their records

  explicit FirstChanges(Position read_bound) : read_bound_(read_bound), end_(read_bound) {}

  Position read_bound() const { return read_bound_; }
  size_t bytes() const {
    absl::ReaderMutexLock lock(&mutex_);
    return bytes_;
  }

  // Returns the end of the covered history, or nullopt if there is no room for more records.
  std::optional<Position> end() const {
    absl::MutexLock lock(&mutex_);
    return bytes_ < kMaxBytes ? std::optional(end_) : std::nullopt;
  }

  // Adds `records`, which must be the puts and deletes from an earlier end() up to `end`, in order.
  void Extend(Records records, Position end) {
    absl::MutexLock lock(&mutex_);
    for (auto& [key, record] : records) {
      if (bytes_ >= kMaxBytes) return;
      const size_t bytes = sizeof(Records::value_type) + key.size() + record.size();
      if (records_.try_emplace(std::move(key), std::move(record)).second) bytes_ += bytes;
    }
    end_ = std::max(end_, end);
  }

  // Returns false if the covered history has no record of `key`.
  bool Find(absl::string_view key, std::string* record) const {
    absl::ReaderMutexLock lock(&mutex_);
    const auto found = records_.find(key);
    if (found != records_.end()) *record = found->second;
    return found != records_.end();
  }

 private:
  const Position read_bound_;
  mutable absl::Mutex mutex_;
  Position end_ ABSL_GUARDED_BY(mutex_);
  size_t bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  absl::flat_hash_map<std::string, std::string> records_ ABSL_GUARDED_BY(mutex_);
};

class HistoryCache {
 public:
  struct Count {
    Position read_bound;
    Span span;
    int64_t count = 0;
  };

  // Returns the smallest range that contains `span` and has the same upper bound and read bound.
  std::optional<Count> FindCount(Position read_bound, const Span& span) const {
    absl::MutexLock lock(&mutex_);
    const Count* best = nullptr;
    for (const Count& entry : counts_) {
      if (entry.read_bound != read_bound || entry.span.upper != span.upper) continue;
      if (entry.span.lower > span.lower) continue;
      if (best == nullptr || entry.span.lower > best->span.lower) best = &entry;
    }
    return best == nullptr ? std::nullopt : std::optional(*best);
  }

  // Evicts the oldest entry if the cache is full. Ignores a range with very long bounds.
  void InsertCount(Count entry) {
    if (entry.span.lower.size() + entry.span.upper.size() > kMaxSpanBytes) return;
    absl::MutexLock lock(&mutex_);
    if (counts_.size() == kMaxCounts) counts_.pop_front();
    counts_.push_back(std::move(entry));
  }

  // Returns the changes since `read_bound`, or null if they are not cached. `will_extend` creates
  // them if necessary, and evicts the oldest others to make room. Readers must hold the result only
  // briefly, so that evictions free memory.
  std::shared_ptr<FirstChanges> ChangesSince(Position read_bound, bool will_extend) {
    absl::MutexLock lock(&mutex_);
    const auto found = std::ranges::find(changes_, read_bound, &FirstChanges::read_bound);
    std::shared_ptr<FirstChanges> result = found == changes_.end() ? nullptr : *found;
    if (!will_extend) return result;
    std::erase(changes_, result);
    size_t bytes = 0;
    for (const auto& other : changes_) bytes += other->bytes();
    while (changes_.size() >= kMaxReadBounds ||
           (changes_.size() > 1 && bytes > FirstChanges::kMaxBytes * 2)) {
      bytes -= std::min(bytes, changes_.back()->bytes());
      changes_.pop_back();
    }
    return changes_.emplace_front(result != nullptr ? result
                                                    : std::make_shared<FirstChanges>(read_bound));
  }

 private:
  static constexpr size_t kMaxCounts = 256;
  static constexpr size_t kMaxReadBounds = 64;
  static constexpr size_t kMaxSpanBytes = 8 << 10;

  mutable absl::Mutex mutex_;
  std::deque<Count> counts_ ABSL_GUARDED_BY(mutex_);
  std::deque<std::shared_ptr<FirstChanges>> changes_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_HISTORY_CACHE_H_
