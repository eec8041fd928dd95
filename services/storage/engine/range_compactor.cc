#include "services/storage/engine/range_compactor.h"

#include <utility>
#include <vector>

#include "common/base/clock.h"

namespace synod::storage {
namespace {

// A compaction achieves nothing while a snapshot needs the deleted keys, so it could repeat
// forever. Each compaction is therefore followed by a pause that is this many times as long.
constexpr int kPauseFactor = 9;

}  // namespace

RangeCompactor::RangeCompactor(CompactFn compact) : compact_(std::move(compact)) {
  worker_.Start([this] { return RunOnce(); });
}

void RangeCompactor::Stop() {
  is_stopping_ = true;
  worker_.Stop();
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
  worker_.Wake();
}

absl::Duration RangeCompactor::RunOnce() {
  const MonotonicTime start = SystemClock().Monotonic();
  if (start < pause_end_) return pause_end_ - start;
  std::vector<Range> ranges;
  {
    absl::MutexLock lock(&mutex_);
    for (Backlog& backlog : backlogs_) {
      if (backlog.due_range) ranges.push_back(*std::exchange(backlog, {}).due_range);
    }
  }
  for (const Range& range : ranges) compact_(range, &is_stopping_);
  const MonotonicTime end = SystemClock().Monotonic();
  pause_end_ = end + kPauseFactor * (end - start);
  return absl::InfiniteDuration();
}

}  // namespace synod::storage
