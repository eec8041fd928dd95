// Determines when the load generator starts each call.
//
// In a closed loop, a call is due whenever the in-flight limit allows one. In an open loop, calls
// are due at a fixed rate regardless of whether the server keeps up, and latency is measured from
// the due time. An open loop avoids the measurement error known as coordinated omission: a
// closed-loop client sends no calls while the server stalls, so most of the delay goes unrecorded.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_SCHEDULE_H_
#define SYNOD_SERVICES_TOOLS_BENCH_SCHEDULE_H_

#include <cstdint>
#include <optional>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod::bench {

class Schedule {
 public:
  // Schedules one call every `interval` in [begin, end). A zero `interval` selects a closed loop.
  Schedule(MonotonicTime begin, MonotonicTime end, absl::Duration interval)
      : end_(end), interval_(interval), next_due_time_(begin) {}

  bool is_open_loop() const { return interval_ > absl::ZeroDuration(); }

  // If a call is due at `now`, removes it from the schedule and returns the time from which its
  // latency is measured. Otherwise, returns nullopt.
  std::optional<MonotonicTime> Take(MonotonicTime now) {
    if (!is_open_loop()) return now < end_ ? std::optional(now) : std::nullopt;
    if (next_due_time_ > now || next_due_time_ >= end_ || now >= end_) return std::nullopt;
    const MonotonicTime due = next_due_time_;
    next_due_time_ += interval_;
    return due;
  }

  // Returns the due time of the next call. Returns nullopt if no calls remain or if the schedule is
  // a closed loop.
  std::optional<MonotonicTime> next_due_time() const {
    return is_open_loop() && next_due_time_ < end_ ? std::optional(next_due_time_) : std::nullopt;
  }

  // Returns true if no more calls will become due.
  bool is_finished(MonotonicTime now) const {
    return now >= end_ || (is_open_loop() && next_due_time_ >= end_);
  }

  // Returns the number of scheduled calls that Take() has not returned yet. The result is always 0
  // for a closed loop.
  uint64_t remaining_calls() const {
    if (!next_due_time()) return 0;
    return static_cast<uint64_t>(absl::Ceil(end_ - next_due_time_, interval_) / interval_);
  }

 private:
  const MonotonicTime end_;
  const absl::Duration interval_;
  MonotonicTime next_due_time_;
};

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_SCHEDULE_H_
