#include "services/storage/engine/range_compactor.h"

#include <pthread.h>

#include <vector>

#include "common/base/clock.h"

namespace synod::storage {
namespace {

// A compaction achieves nothing while a snapshot needs the deleted keys, so its share is limited.
constexpr int kPauseFactor = 9;

}  // namespace

void RangeCompactor::Stop() {
  {
    absl::MutexLock lock(&mutex_);
    if (is_stopping_.exchange(true)) return;
    condition_.Signal();
  }
  thread_.join();
}

// The report that reaches the threshold selects the range. Ranges are thus sampled by the time that
// they waste, and the keys between two of them are not rewritten.
void RangeCompactor::OnSkipped(Range range, uint64_t entries) {
  absl::MutexLock lock(&mutex_);
  Backlog& backlog = backlogs_[static_cast<size_t>(range.column)];
  backlog.entries += entries;
  const bool is_whole_column = range.lower.empty() && range.upper.empty();
  if (backlog.entries < kTriggerEntries || (backlog.due_range && !is_whole_column)) return;
  backlog.due_range = std::move(range);
  condition_.Signal();
}

void RangeCompactor::Run() {
  pthread_setname_np(pthread_self(), "range-compactor");
  for (absl::Duration pause; !is_stopping_;) {
    std::vector<Range> ranges;
    {
      absl::MutexLock lock(&mutex_);
      if (condition_.Await(&mutex_, pause, [this] { return is_stopping_.load(); })) return;
      for (Backlog& backlog : backlogs_) {
        if (backlog.due_range) ranges.push_back(*std::exchange(backlog, {}).due_range);
      }
      if (ranges.empty()) condition_.WaitWithTimeout(&mutex_, absl::InfiniteDuration());
    }
    const MonotonicTime start = SystemClock().Monotonic();
    for (const Range& range : ranges) compact_(range, &is_stopping_);
    pause = kPauseFactor * (SystemClock().Monotonic() - start);
  }
}

}  // namespace synod::storage
