// Peak EWMA (exponentially weighted moving average): a latency estimate that rises immediately and
// decays slowly.
//
// A sample that is higher than the estimate replaces the estimate. A lower sample is blended in
// with weight 1-e^(-dt/tau), where dt is the time since the previous sample. Estimate() decays the
// stored value toward zero in the same way, so the estimate falls while there is no traffic. A slow
// backend therefore eventually receives another call, which shows whether it has recovered.
//
// Based on Finagle's PeakEwma (tau = 10 s) and tower's load::PeakEwma (tau = 1 s). We use 1 s.
// Suppose that one backend takes 20 ms and the others take 0.5 ms. The slow backend is then tried
// again after 3.7 s, compared with 37 s for Finagle's tau.
//
// The estimate does not account for load. The "performance" balancing policy therefore multiplies
// the estimate by the number of calls in flight.
//
// Thread-safe. The state is a single 64-bit word updated by compare-and-swap. Time has a resolution
// of 1 ms. A sample that arrives in the same millisecond as the previous sample is ignored unless
// it raises the estimate.
#ifndef SYNOD_BALANCER_VIEW_PEAK_EWMA_H_
#define SYNOD_BALANCER_VIEW_PEAK_EWMA_H_

#include <atomic>
#include <cstdint>
#include <optional>

#include "absl/time/time.h"

namespace synod::balancer {

class PeakEwma {
 public:
  static constexpr absl::Duration kDefaultTau = absl::Seconds(1);
  // A failure is recorded as max(latency, kMinFailureLatency) + kFailurePenalty, so that a backend
  // that fails quickly does not appear fast.
  static constexpr absl::Duration kMinFailureLatency = absl::Milliseconds(30);
  static constexpr absl::Duration kFailurePenalty = absl::Seconds(1);

  explicit PeakEwma(absl::Duration tau = kDefaultTau) : tau_(tau) {}

  // Records the latency of a completed call. `now` is monotonic time.
  void Observe(absl::Duration latency, absl::Duration now);

  // Records a call that failed due to a backend fault.
  void ObserveFailure(absl::Duration latency, absl::Duration now);

  // Records a call that was canceled before its response arrived. `elapsed` is only a lower bound
  // on the latency, so it is ignored unless it raises the estimate.
  void ObserveAtLeast(absl::Duration elapsed, absl::Duration now);

  // Returns the estimate decayed to `now`, or nullopt if there are no samples.
  std::optional<absl::Duration> Estimate(absl::Duration now) const;

 private:
  absl::Duration tau_;
  // Packs the estimate (float, microseconds) and its timestamp (uint32, milliseconds). The value is
  // 0 if there are no samples.
  std::atomic<uint64_t> state_{0};
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_PEAK_EWMA_H_
