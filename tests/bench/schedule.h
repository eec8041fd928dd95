// When the calls of a load are due.
//
// In a closed loop a call is due when there is a place for it. In an open loop it is due whether or
// not the server keeps up, and its latency counts from then: a stall shows in full instead of
// hiding the calls that it kept from starting.
//
// Times are of the monotonic clock. Thread-safety: none.
#ifndef SYNOD_TESTS_BENCH_SCHEDULE_H_
#define SYNOD_TESTS_BENCH_SCHEDULE_H_

#include <algorithm>
#include <cstdint>
#include <optional>

#include "absl/time/time.h"

namespace synod::bench {

class Schedule {
 public:
  // Calls are due from `begin` on and before `end`: one every `interval`, or, when that is zero, at
  // any time.
  Schedule(absl::Duration begin, absl::Duration end, absl::Duration interval)
      : end_(end), interval_(interval), next_(begin) {}

  bool open_loop() const { return interval_ > absl::ZeroDuration(); }

  // Takes the next call if it is due by `now`: the time from which its latency counts.
  std::optional<absl::Duration> Take(absl::Duration now) {
    if (!open_loop()) return now < end_ ? std::optional(now) : std::nullopt;
    if (next_ > now || next_ >= end_ || now >= end_) return std::nullopt;
    const absl::Duration due = next_;
    next_ += interval_;
    return due;
  }

  // Open loop: when the next call is due; nullopt when none will be.
  std::optional<absl::Duration> next() const {
    return open_loop() && next_ < end_ ? std::optional(next_) : std::nullopt;
  }

  // No call will be due any more.
  bool finished(absl::Duration now) const { return now >= end_ || (open_loop() && next_ >= end_); }

  // Open loop: calls that were due before the end and that nobody took.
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
