#include "balancer/control/core/estimators/method_avoidance.h"

#include <algorithm>
#include <cmath>

namespace synod::balancer {
namespace {

// A method avoids a backend after a run of failures that would be very unlikely at the failure rate
// of the other backends. The length that counts is capped, so that a method that mostly fails
// avoids no backend.
constexpr int kMinFailureRun = 5;
constexpr int kMaxCountedFailureRun = 20;
constexpr double kMaxRunProbability = 1e-5;
constexpr double kFailureRateDecay = 0.8;  // Per response.
constexpr absl::Duration kMethodAvoidanceTime = absl::Seconds(5);

}  // namespace

void AddFailureSamples(const MethodSamples& samples, MonotonicTime now, MethodSums& sums) {
  if (samples.responses == 0) return;
  const int failures = samples.responses - samples.successes;
  sums.failure_rate = std::lerp(1. * failures / samples.responses, sums.failure_rate,
                                std::pow(kFailureRateDecay, samples.responses));
  sums.consecutive_failures =
      samples.successes > 0 ? 0
                            : std::min(sums.consecutive_failures + failures, kMaxCountedFailureRun);
  if (failures > 0) sums.failure_time = now;
}

void FindAvoidedMethods(PoolRecord& pool) {
  if (pool.backends.size() < 2) return;
  std::array<double, kMethodIdCount> rate_sums;
  rate_sums.fill(kPriorFailureRate * static_cast<double>(pool.backends.size()));
  for (const BackendRecord& record : pool.backends) {
    for (const auto& [id, sums] : record.methods)
      rate_sums[static_cast<size_t>(id)] += sums.failure_rate - kPriorFailureRate;
  }
  for (BackendRecord& record : pool.backends) {
    for (const auto& [id, sums] : record.methods) {
      if (sums.consecutive_failures < kMinFailureRun ||
          pool.update_time - sums.failure_time >= kMethodAvoidanceTime)
        continue;
      const auto method = static_cast<size_t>(id);
      const double other_rate =
          (rate_sums[method] - sums.failure_rate) / static_cast<double>(pool.backends.size() - 1);
      record.avoided_methods[method] =
          std::pow(other_rate, sums.consecutive_failures) < kMaxRunProbability;
    }
  }
}

}  // namespace synod::balancer
