// Compacts the key ranges in which iterators waste time.
//
// RocksDB deletes a key by writing a tombstone. Iterators have to skip each tombstone until a
// compaction removes it, but RocksDB starts compactions only when enough new data has been written.
// A queue or a lock could therefore stay slow indefinitely.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_RANGE_COMPACTOR_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_RANGE_COMPACTOR_H_

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/monotonic_time.h"
#include "common/thread/thread_worker.h"
#include "services/storage/engine/engine.h"

namespace synod::storage {

class RangeCompactor {
 public:
  // The number of skipped entries that triggers a compaction. Skipping them takes a few
  // milliseconds.
  static constexpr uint64_t kTriggerEntries = 16 << 10;

  struct Range {
    Column column = Column::kMeta;
    std::string lower{};
    std::string upper{};  // Inclusive. Empty means unbounded.
  };
  // Runs on the compactor's thread, for at most a tenth of the time. Must return soon after
  // `*cancel` becomes true.
  using CompactFn = std::function<void(const Range& range, std::atomic<bool>* cancel)>;

  explicit RangeCompactor(CompactFn compact);
  ~RangeCompactor() { Stop(); }

  // Cancels the current compaction and waits for it. Only the owner may call this method.
  void Stop();

  // Reports that an iterator has skipped `entries` obsolete entries in `range`. Does not block.
  void OnSkipped(Range range, uint64_t entries);

 private:
  struct Backlog {
    uint64_t entries = 0;
    std::optional<Range> due_range;
  };

  absl::Duration RunOnce();

  const CompactFn compact_;
  std::atomic<bool> is_stopping_ = false;
  absl::Mutex mutex_;
  std::array<Backlog, kNumColumns> backlogs_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime pause_end_;  // Used only by the worker.
  ThreadWorker worker_{"range-compactor"};
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_RANGE_COMPACTOR_H_
