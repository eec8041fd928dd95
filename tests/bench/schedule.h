// Determines when the calls of a load are due.
//
// In a closed loop, a call is due whenever a slot is free. In an open loop, calls are due at a
// fixed rate regardless of whether the server keeps up, and latency is measured from the due time.
// This avoids coordinated omission, where a stall hides the latency of the calls that it delays.
//
// All times are monotonic. Not thread-safe.
#ifndef SYNOD_TESTS_BENCH_SCHEDULE_H_
#define SYNOD_TESTS_BENCH_SCHEDULE_H_

#include <algorithm>
#include <cstdint>
#include <optional>

#include "absl/time/time.h"

namespace synod::bench {

class Schedule {
 public:
  // Schedules one call every `interval` in [begin, end). A zero `interval` selects a closed loop.
  Schedule(absl::Duration begin, absl::Duration end, absl::Duration interval)
      : end_(end), interval_(interval), next_(begin) {}

  bool open_loop() const { return interval_ > absl::ZeroDuration(); }

  // Consumes the next call if it is due at `now`. Returns the time from which its latency is
  // measured.
  std::optional<absl::Duration> Take(absl::Duration now) {
    if (!open_loop()) return now < end_ ? std::optional(now) : std::nullopt;
    if (next_ > now || next_ >= end_ || now >= end_) return std::nullopt;
    const absl::Duration due = next_;
    next_ += interval_;
    return due;
  }

  // Returns the due time of the next call, or nullopt if there is none or the loop is closed.
  std::optional<absl::Duration> next() const {
    return open_loop() && next_ < end_ ? std::optional(next_) : std::nullopt;
  }

  // Returns true if no more calls will become due.
  bool finished(absl::Duration now) const { return now >= end_ || (open_loop() && next_ >= end_); }

  // Returns the number of scheduled calls that have not been taken. Always 0 for a closed loop.
  uint64_t remaining() const {
    if (!next()) return 0;
    return static_cast<uint64_t>(absl::Ceil(end_ - next_, interval_) / interval_);
  }

 private:
  const absl::Duration end_;
  const absl::Duration interval_;
  absl::Duration next_;
};

}  // namespace synod::bench

#endif  // SYNOD_TESTS_BENCH_SCHEDULE_H_
