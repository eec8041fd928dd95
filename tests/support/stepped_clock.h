// A system clock that tests can move forward. Use it to test long timeouts in code that also needs
// time to pass on its own.
//
// Thread-safe.
#ifndef SYNOD_TESTS_SUPPORT_STEPPED_CLOCK_H_
#define SYNOD_TESTS_SUPPORT_STEPPED_CLOCK_H_

#include <atomic>
#include <cstdint>

#include "absl/time/time.h"
#include "common/base/clock.h"

namespace synod::testing {

class SteppedClock final : public Clock {
 public:
  MonotonicTime Monotonic() const override {
    return system_clock_.Monotonic() + absl::Nanoseconds(offset_ns_.load());
  }
  absl::Time Wall() const override { return system_clock_.Wall(); }
  void Advance(absl::Duration step) { offset_ns_ += absl::ToInt64Nanoseconds(step); }

 private:
  const SystemClock system_clock_;
  std::atomic<int64_t> offset_ns_{0};
};

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_STEPPED_CLOCK_H_
