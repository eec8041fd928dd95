#include "services/storage/engine/range_compactor.h"

#include <pthread.h>

#include <algorithm>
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

void RangeCompactor::OnSkipped(Range range, uint64_t entries) {
  absl::MutexLock lock(&mutex_);
  Backlog& backlog = backlogs_[static_cast<size_t>(range.column)];
  if (backlog.entries > 0) {
    const Range& old = backlog.range;
    range.lower = std::min(range.lower, old.lower);
    range.upper = range.upper.empty() || old.upper.empty() ? "" : std::max(range.upper, old.upper);
  }
  const bool was_due = backlog.entries >= kTriggerEntries;
  backlog = {std::move(range), backlog.entries + entries};
  if (!was_due && backlog.entries >= kTriggerEntries) condition_.Signal();
}

void RangeCompactor::Run() {
  pthread_setname_np(pthread_self(), "range-compactor");
  for (absl::Duration pause; !is_stopping_;) {
    std::vector<Range> ranges;
    {
      absl::MutexLock lock(&mutex_);
      if (condition_.Await(&mutex_, pause, [this] { return is_stopping_.load(); })) return;
      for (Backlog& backlog : backlogs_) {
        if (backlog.entries >= kTriggerEntries) ranges.push_back(std::exchange(backlog, {}).range);
      }
      if (ranges.empty()) condition_.WaitWithTimeout(&mutex_, absl::InfiniteDuration());
    }
    const MonotonicTime start = SystemClock().Monotonic();
    for (const Range& range : ranges) compact_(range, &is_stopping_);
    pause = kPauseFactor * (SystemClock().Monotonic() - start);
  }
}

}  // namespace synod::storage
