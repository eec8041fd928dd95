#include "balancer/control/core/estimators/long_lived_methods.h"

#include <algorithm>
#include <cmath>

namespace synod::balancer {
namespace {

// A method is long-lived if its mean duration exceeds both of these limits.
constexpr double kMinLongLivedSeconds = 0.5;
constexpr double kMinLongLivedFactor = 20;  // Relative to the pool's typical latency.

}  // namespace

void FindLongLivedMethods(PoolRecord& pool, double seconds) {
  double log_sum = 0;
  double count = 0;
  for (const auto& [id, method] : pool.methods) {
    const LatencySums& latency = method.latency;
    if (latency.count == 0) continue;
    log_sum += method.finished * std::log(latency.seconds / latency.count);
    count += method.finished;
  }
  const double typical = count > 0 ? std::exp(log_sum / count) : 0;
  const double limit = std::max(kMinLongLivedSeconds, kMinLongLivedFactor * typical);
  const double decay = std::exp(-seconds / (5 * limit));
  // If one backend serves a method promptly, the long calls on another have stalled.
  std::bitset<kMethodIdCount> prompt_methods;
  for (BackendRecord& record : pool.backends) {
    for (auto& [id, sums] : record.methods) {
      sums.open_seconds = sums.open_seconds * decay + sums.in_flight * seconds;
      sums.finished *= decay;
      if (sums.latency.count > 0 && sums.finished >= 0.5 &&
          sums.open_seconds < sums.finished * limit / 4)
        prompt_methods.set(static_cast<size_t>(id));
    }
  }
  for (const auto& [id, method] : pool.methods) {
    auto is_long_lived = pool.long_lived_methods[static_cast<size_t>(id)];
    // Many calls that have just started add up to a long time too.
    double& busy_seconds = pool.busy_seconds[static_cast<size_t>(id)];
    busy_seconds = method.in_flight > 0 ? busy_seconds + seconds : 0;
    is_long_lived =
        !prompt_methods[static_cast<size_t>(id)] && (is_long_lived || busy_seconds > limit) &&
        method.open_seconds / (method.finished + 1) > (is_long_lived ? limit / 2 : limit);
  }
  for (const BackendRecord& record : pool.backends) {
    int calls = 0;
    for (const auto& [id, sums] : record.methods) {
      if (pool.ClassOf(id) == MethodClass::kStream) calls += sums.unary_in_flight;
    }
    record.stats->ForClass(MethodClass::kRead).long_lived_calls = calls;
  }
}

}  // namespace synod::balancer
