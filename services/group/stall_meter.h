// Measures how long a thread has spent on its current unit of work. Used to detect a hung or full
// disk.
//
// Thread safety: only the measured thread calls Begin() and End(). Age() is thread-safe.
#ifndef SYNOD_SERVICES_GROUP_STALL_METER_H_
#define SYNOD_SERVICES_GROUP_STALL_METER_H_

#include <atomic>
#include <cstdint>

#include "absl/time/time.h"
#include "common/base/clock.h"

namespace synod::group {

class StallMeter {
 public:
  // The meter is initially idle. `clock` must outlive the meter.
  explicit StallMeter(const Clock* clock) : clock_(clock) {}

  // Marks the start of a unit of work and the end of the previous unit, if any.
  void Begin() { since_ns_.store(Now(), std::memory_order_relaxed); }

  // Marks the thread as idle.
  void End() { since_ns_.store(kIdle, std::memory_order_relaxed); }

  // Returns the time since the last Begin(), or zero if the thread is idle.
  absl::Duration Age() const {
    const int64_t since = since_ns_.load(std::memory_order_relaxed);
    return since == kIdle ? absl::ZeroDuration() : absl::Nanoseconds(Now() - since);
  }

 private:
  static constexpr int64_t kIdle = -1;

  int64_t Now() const { return absl::ToInt64Nanoseconds(clock_->Monotonic()); }

  const Clock* const clock_;
  std::atomic<int64_t> since_ns_{kIdle};
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_STALL_METER_H_
