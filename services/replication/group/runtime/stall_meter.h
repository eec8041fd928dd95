// Measures how long a thread has spent on its current unit of work. Used to detect a hung or full
// disk.
//
// Thread safety: only the measured thread calls Begin() and End(). Elapsed() is thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_STALL_METER_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_STALL_METER_H_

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
  void Begin() { start_ns_.store(NowNanos(), std::memory_order_relaxed); }

  // Marks the thread as idle.
  void End() { start_ns_.store(kIdle, std::memory_order_relaxed); }

  // Returns the time since the last Begin(), or zero if the thread is idle.
  absl::Duration Elapsed() const {
    const int64_t start_ns = start_ns_.load(std::memory_order_relaxed);
    return start_ns == kIdle ? absl::ZeroDuration() : absl::Nanoseconds(NowNanos() - start_ns);
  }

 private:
  static constexpr int64_t kIdle = -1;

  int64_t NowNanos() const { return absl::ToInt64Nanoseconds(clock_->Monotonic().SinceOrigin()); }

  const Clock* const clock_;
  std::atomic<int64_t> start_ns_{kIdle};
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_STALL_METER_H_
