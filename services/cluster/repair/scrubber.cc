#include "services/cluster/repair/scrubber.h"

#include <algorithm>

namespace synod::cluster {
namespace {

// The scrubber is busy for about 1.5% of the time, which limits its use of both CPU and disk.
constexpr int kScrubPauseFactor = 64;
constexpr absl::Duration kMaxScrubPause = absl::Seconds(30);
// Also applies after a pass that has failed.
constexpr absl::Duration kFirstPassDelay = absl::Minutes(1);

}  // namespace

Scrubber::Scrubber(absl::Duration interval, const Clock* clock)
    : interval_(interval),
      clock_(*clock),
      next_step_time_(interval > absl::ZeroDuration()
                          ? clock->Monotonic() + std::min(interval, kFirstPassDelay)
                          : MonotonicTime::InfiniteFuture()) {}

Scrubber::Progress Scrubber::Step(const group::State& state, const storage::AcceptorLog* log) {
  const MonotonicTime start = clock_.Monotonic();
  if (!pass_) pass_ = Pass{state.engine->ListTables()};
  absl::StatusOr<uint64_t> bytes;
  if (pass_->cursor.is_done) {
    bytes = log->Scrub(pass_->log_cursor);
  } else if (pass_->remaining_tables.empty()) {
    bytes = state.machine->View()->ScrubValues(pass_->cursor);
    pass_->cursor.is_done |= !bytes.ok();
  } else {
    bytes = state.engine->VerifyTable(pass_->remaining_tables.back());
    pass_->remaining_tables.pop_back();
  }
  pass_->has_failed |= !bytes.ok();
  const bool is_done = pass_->cursor.is_done && (log == nullptr || pass_->log_cursor.is_done);
  const Progress progress{bytes.value_or(0), bytes.status(), is_done && !pass_->has_failed};
  const MonotonicTime now = clock_.Monotonic();
  next_step_time_ = now + std::min(kScrubPauseFactor * (now - start), kMaxScrubPause);
  if (is_done) {
    next_step_time_ += progress.has_passed ? interval_ : std::min(interval_, kFirstPassDelay);
    pass_.reset();
  }
  return progress;
}

}  // namespace synod::cluster
