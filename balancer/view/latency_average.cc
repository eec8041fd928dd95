#include "balancer/view/latency_average.h"

#include <algorithm>
#include <cmath>

namespace synod::balancer {
namespace {

constexpr double kDecayTimeMs = 1000;
constexpr double kMaxSampleWeightMs = 50;

}  // namespace

void LatencyAverage::Observe(absl::Duration latency, MonotonicTime now) {
  constexpr auto kRelaxed = std::memory_order_relaxed;
  const int64_t now_ms = absl::ToInt64Milliseconds(now.SinceOrigin());
  int64_t last_ms = last_sample_ms_.load(kRelaxed);
  if (now_ms <= last_ms || !last_sample_ms_.compare_exchange_strong(last_ms, now_ms, kRelaxed)) {
    return;
  }
  // The first sample gets the lowest weight, because it often includes the connection setup.
  double weight = 1;
  double total_weight = 1;
  if (absl::Milliseconds(now_ms - last_ms) <= kExpiration) {
    const auto elapsed_ms = static_cast<double>(now_ms - last_ms);
    weight = std::min(elapsed_ms, kMaxSampleWeightMs);
    total_weight = weight + total_weight_ms_.load(kRelaxed) * std::exp(-elapsed_ms / kDecayTimeMs);
  }
  const auto sample_ns =
      static_cast<double>(std::max<int64_t>(absl::ToInt64Nanoseconds(latency), 0));
  const double mean_ns = mean_ns_.load(kRelaxed);
  mean_ns_.store(mean_ns + (sample_ns - mean_ns) * weight / total_weight, kRelaxed);
  total_weight_ms_.store(total_weight, kRelaxed);
}

void LatencyAverage::ObserveFailure(absl::Duration latency, MonotonicTime now) {
  Observe(latency + kFailurePenalty, now);
}

void LatencyAverage::ObserveAtLeast(absl::Duration elapsed, MonotonicTime now) {
  const auto estimate = Estimate(now);
  if (!estimate || elapsed > *estimate) Observe(elapsed, now);
}

std::optional<absl::Duration> LatencyAverage::Estimate(MonotonicTime now) const {
  if (now.SinceOrigin() - absl::Milliseconds(last_sample_ms_.load(std::memory_order_relaxed)) >
      kExpiration) {
    return std::nullopt;
  }
  return absl::Nanoseconds(static_cast<int64_t>(mean_ns_.load(std::memory_order_relaxed)));
}

}  // namespace synod::balancer
