// A fake clock that moves only when Advance() is called.
//
// Thread-safe.
#ifndef SYNOD_TESTS_SUPPORT_MANUAL_CLOCK_H_
#define SYNOD_TESTS_SUPPORT_MANUAL_CLOCK_H_

#include <atomic>
#include <cstdint>

#include "absl/time/time.h"
#include "common/base/clock.h"

namespace synod::testing {

class ManualClock final : public Clock {
 public:
  MonotonicTime Monotonic() const override {
    return MonotonicTime::FromOrigin(absl::Nanoseconds(now_ns_.load()));
  }
  absl::Time Wall() const override { return absl::UnixEpoch() + Monotonic().SinceOrigin(); }
  void Advance(absl::Duration step) { now_ns_ += absl::ToInt64Nanoseconds(step); }

 private:
  std::atomic<int64_t> now_ns_{absl::ToInt64Nanoseconds(absl::Hours(1))};
};

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_MANUAL_CLOCK_H_
