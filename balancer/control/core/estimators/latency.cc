#include "balancer/control/core/estimators/latency.h"

#include <algorithm>
#include <cmath>
#include <limits>

namespace synod::balancer {
namespace {

// Latencies are averaged over this time, or longer if that is needed for this many calls per
// backend. The last few samples of an avoided backend are kept until newer ones replace them.
constexpr double kLatencyWindowSeconds = 1;
constexpr double kLatencyWindowCalls = 50;
constexpr double kRetainedSamples = 3;
// A difference in the logarithm of the latency is noise if it is within this tolerance, combined
// with this many standard errors.
constexpr double kLatencyTolerance = 0.2;
constexpr double kStandardErrors = 2;
// A few samples underestimate the variance, so one sample with this variance is added to them.
constexpr double kPriorVariance = 0.25;
// With an exponent of 1, the cost would be the latency per call in flight. A lower exponent keeps a
// backend that is only slightly faster from taking all calls.
constexpr double kConcurrencyExponent = 0.75;
// The leader serves linearizable reads faster than an equal follower, but needs its capacity for
// writes. An advantage up to this factor is ignored.
constexpr double kLeaderAdvantage = 3;
// An error costs as much as this many times the latency of a call.
constexpr double kErrorCost = 100;

// See OnBackendRecovered().
constexpr size_t kMinSlowBackendsToReset = 8;
constexpr absl::Duration kMinResetInterval = absl::Seconds(30);

double Square(double x) {
  return x * x;
}

// Returns true if a probe of an avoided backend was as fast as the pool. Averaging it with the
// older samples would delay the backend's return by many probes.
bool HasRecovered(const LatencySums& before, const LatencySums& probe, const LatencySums& pool) {
  if (before.count == 0 || probe.count == 0) return false;
  const auto latency = [](const LatencySums& sums) { return Square(sums.roots / sums.count); };
  return pool.count > kLatencyWindowCalls && latency(before) > 2 * latency(probe) &&
         latency(before) > 2 * latency(pool) && latency(probe) < 1.5 * latency(pool);
}

// If a large part of the pool is slow, there may be a common cause that has now ended. Probing the
// backends one by one would take minutes, so all of them get a new chance.
void OnBackendRecovered(PoolRecord& pool) {
  const auto is_slow = [](const BackendRecord& record) {
    return record.score.relative_latency > 2;
  };
  const auto slow_count = static_cast<size_t>(std::ranges::count_if(pool.backends, is_slow));
  if (pool.update_time < pool.next_reset_time ||
      slow_count < std::max(kMinSlowBackendsToReset, pool.backends.size() / 4))
    return;
  pool.next_reset_time = pool.update_time + kMinResetInterval;
  for (BackendRecord& record : pool.backends) {
    if (!is_slow(record)) continue;
    for (auto& [id, sums] : record.methods) sums.latency = {};
  }
}

struct LatencyEstimate {
  double count = 0;
  double mean_seconds = 0;
  double log_latency = 0;  // Relative to the pool's latency for the same methods.
  double log_concurrency = 0;
  double squared_deviations = 0;  // Sum over the samples' roots, relative to their mean.
};

// The statistic is the mean of the square roots. A few expensive requests would dominate the mean
// latency, and the median would not reveal a backend that stalls for much of the time.
LatencyEstimate EstimateLatency(const PoolRecord& pool, const BackendRecord& record,
                                MethodClass method_class) {
  LatencySums relative;
  double seconds = 0;
  for (const auto& [id, sums] : record.methods) {
    const LatencySums& own = sums.latency;
    if (own.count == 0 || pool.ClassOf(id) != method_class) continue;
    const LatencySums& all = pool.methods.at(id).latency;
    const double scale = all.count / all.roots;
    relative.Add({own.count, own.seconds * Square(scale), own.roots * scale, own.concurrency});
    seconds += own.seconds;
  }
  if (relative.count == 0) return {};
  const double latency = Square(relative.roots / relative.count);
  return {.count = relative.count,
          .mean_seconds = seconds / relative.count,
          .log_latency = std::log(latency),
          .log_concurrency = std::log(relative.concurrency / relative.count),
          .squared_deviations = relative.seconds / latency - relative.count};
}

}  // namespace

void AddLatencySamples(PoolRecord& pool, const MethodSamples& samples, MethodSums& sums) {
  if (HasRecovered(sums.latency, samples.latency, pool.methods[samples.method].latency)) {
    if (sums.latency.count <= 2 * kRetainedSamples) sums.latency = {};
    OnBackendRecovered(pool);
  }
  sums.latency.Add(samples.latency);
}

void ScoreLatencies(PoolRecord& pool, MethodClass method_class, std::optional<size_t> leader_index,
                    double seconds) {
  std::vector<LatencyEstimate> estimates;
  double best_follower = std::numeric_limits<double>::infinity();
  for (size_t i = 0; i < pool.backends.size(); ++i) {
    const LatencyEstimate& estimate =
        estimates.emplace_back(EstimateLatency(pool, pool.backends[i], method_class));
    if (i != leader_index && estimate.count > 0)
      best_follower = std::min(best_follower, estimate.log_latency);
  }
  if (leader_index) {
    double& leader = estimates[*leader_index].log_latency;
    leader = std::clamp(best_follower, leader, leader + std::log(kLeaderAdvantage));
  }
  LatencyEstimate total{.squared_deviations = kPriorVariance};
  double degrees_of_freedom = 1;
  for (const LatencyEstimate& estimate : estimates) {
    total.count += estimate.count;
    total.log_latency += estimate.count * estimate.log_latency;
    total.log_concurrency += estimate.count * estimate.log_concurrency;
    total.squared_deviations += estimate.squared_deviations;
    degrees_of_freedom += std::max(0., estimate.count - 1);
  }
  // Squaring the mean of the roots doubles its relative error.
  const double variance = 4 * total.squared_deviations / degrees_of_freedom;
  const double decay =
      std::max(std::exp(-seconds / kLatencyWindowSeconds),
               kLatencyWindowCalls * static_cast<double>(pool.backends.size()) / (total.count + 1));

  for (size_t i = 0; i < pool.backends.size(); ++i) {
    const LatencyEstimate& estimate = estimates[i];
    BackendRecord& record = pool.backends[i];
    double log_latency = 0;
    double log_cost = 0;
    if (estimate.count > 0) {
      const double difference = estimate.log_latency - total.log_latency / total.count;
      const double noise =
          Square(kLatencyTolerance) + Square(kStandardErrors) * variance / estimate.count;
      if (Square(difference) > noise) {
        // The nonnegative garrote (Breiman 1995) is continuous and spares large differences.
        const double shrinkage = 1 - noise / Square(difference);
        const double concurrency = estimate.log_concurrency - total.log_concurrency / total.count;
        log_latency = difference;
        log_cost = shrinkage * (difference - kConcurrencyExponent * concurrency);
      }
      const double factor = std::min(1., std::max(decay, kRetainedSamples / estimate.count));
      for (auto& [id, sums] : record.methods) {
        if (pool.ClassOf(id) != method_class) continue;
        sums.latency.Scale(sums.latency.count > 1e-6 ? factor : 0);
      }
    }
    MethodClassStats& stats = record.stats->ForClass(method_class);
    stats.cost = std::exp(log_cost) * (1 + kErrorCost * record.score.excess_error_rate);
    stats.mean_latency_seconds = estimate.mean_seconds;
    if (method_class == MethodClass::kRead) record.score.relative_latency = std::exp(log_latency);
  }
}

}  // namespace synod::balancer
