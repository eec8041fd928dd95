// A moving average of a backend's latency, weighted by time rather than by the number of calls.
//
// Each sample is weighted by the time since the previous sample, and weights decay exponentially
// with a time constant of one second. A backend that stalls for most of the time therefore has a
// high average, even if it completes many fast calls between the stalls. The weight of a sample is
// capped, so that one isolated stall has only a small effect.
//
// Thread-safe. At most one sample per millisecond is recorded, which keeps contention low. A race
// between two threads can lose a sample.
#ifndef SYNOD_BALANCER_VIEW_LATENCY_AVERAGE_H_
#define SYNOD_BALANCER_VIEW_LATENCY_AVERAGE_H_

#include <atomic>
#include <cstdint>
#include <limits>
#include <optional>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class LatencyAverage {
 public:
  // The average is discarded if there has been no sample for this long.
  static constexpr absl::Duration kExpiration = absl::Seconds(5);
  // A failure is recorded as its latency plus this penalty, so that a backend that fails quickly
  // does not appear fast.
  static constexpr absl::Duration kFailurePenalty = absl::Seconds(1);

  // Records the latency of a completed call.
  void Observe(absl::Duration latency, MonotonicTime now);

  // Records a call that failed due to a backend fault.
  void ObserveFailure(absl::Duration latency, MonotonicTime now);

  // Records a call that was canceled before its response arrived. `elapsed` is only a lower bound
  // on the latency, so it is ignored unless it raises the average.
  void ObserveAtLeast(absl::Duration elapsed, MonotonicTime now);

  // Returns the average, or nullopt if there has been no sample within kExpiration.
  std::optional<absl::Duration> Estimate(MonotonicTime now) const;

 private:
  std::atomic<int64_t> last_sample_ms_{std::numeric_limits<int64_t>::min() / 2};
  std::atomic<double> mean_ns_{0};
  std::atomic<double> total_weight_ms_{0};  // Sum of the decayed weights at last_sample_ms_.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_LATENCY_AVERAGE_H_
