// Injectable time source. Production code uses the system clock. Tests and the simulator use a
// manually advanced clock.
#ifndef SYNOD_COMMON_BASE_CLOCK_H_
#define SYNOD_COMMON_BASE_CLOCK_H_

#include <chrono>

#include "absl/time/clock.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod {

// Thread safety: implementations are safe for concurrent use.
class Clock {
 public:
  virtual ~Clock() = default;

  // Returns the current time, which never decreases. Use it for deadlines and to measure durations.
  virtual MonotonicTime Monotonic() const = 0;

  // Returns the wall-clock time, which may jump. It is suitable for display, but correctness must
  // never depend on it.
  virtual absl::Time Wall() const = 0;
};

class SystemClock final : public Clock {
 public:
  MonotonicTime Monotonic() const override {
    return MonotonicTime::FromOrigin(
        absl::FromChrono(std::chrono::steady_clock::now().time_since_epoch()));
  }
  absl::Time Wall() const override { return absl::Now(); }
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_CLOCK_H_
