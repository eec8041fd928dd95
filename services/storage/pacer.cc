#include "services/storage/pacer.h"

#include <algorithm>

#include "absl/time/clock.h"
#include "common/base/clock.h"

namespace synod::storage {
namespace {

// Shorter delays are accumulated, because each sleep costs two context switches.
constexpr absl::Duration kMinDelay = absl::Milliseconds(4);
// A thread that has fallen behind, for example while waiting for a CPU, may make up this much time.
constexpr absl::Duration kMaxCatchUp = absl::Milliseconds(20);

}  // namespace

void Pacer::Throttle(uint64_t bytes) {
  absl::SleepFor(Charge(bytes, SystemClock().Monotonic()));
}

absl::Duration Pacer::Charge(uint64_t bytes, MonotonicTime now) {
  absl::MutexLock lock(&mutex_);
  if (now - sample_time_ >= kSampleInterval) {
    foreground_bytes_per_second_ = static_cast<double>(foreground_bytes_.exchange(0)) /
                                   absl::ToDoubleSeconds(now - sample_time_);
    sample_time_ = now;
  }
  if (bypass_count_ > 0 || foreground_bytes_per_second_ == 0 ||
      foreground_bytes_per_second_ > options_.max_foreground_bytes_per_second) {
    return absl::ZeroDuration();
  }
  const double limit = std::max(options_.rate_multiplier * foreground_bytes_per_second_,
                                options_.min_bytes_per_second);
  const MonotonicTime start = std::max(finish_time_, now - kMaxCatchUp);
  finish_time_ =
      std::min(start + absl::Seconds(static_cast<double>(bytes) / limit), now + kSampleInterval);
  return finish_time_ - now >= kMinDelay ? finish_time_ - now : absl::ZeroDuration();
}

}  // namespace synod::storage
