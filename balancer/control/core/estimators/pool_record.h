// The measurements of a pool that the estimators in this directory work on. The Scorer
// (control/core/scoring.h) owns them and runs the estimators. Each estimator decays its own sums.
//
// Thread safety: none. The estimators have no other state.
#ifndef SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_POOL_RECORD_H_
#define SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_POOL_RECORD_H_

#include <array>
#include <bitset>
#include <map>
#include <memory>
#include <vector>

#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

// Errors are counted over two windows. The short one detects a sudden failure after a long healthy
// period, and the long one detects a low error rate.
enum ErrorWindow { kShortWindow, kLongWindow, kErrorWindowCount };

struct ErrorSums {
  double responses = 0;
  double errors = 0;
};

// The failure rate that is assumed for a backend that has not served a method yet.
inline constexpr double kPriorFailureRate = 0.1;

// The decayed sums of one method, for one backend or for the pool.
struct MethodSums {
  LatencySums latency;                              // See latency.h.
  std::array<ErrorSums, kErrorWindowCount> errors;  // See error_rate.h.

  // See long_lived_methods.h.
  int in_flight = 0;
  int unary_in_flight = 0;
  double open_seconds = 0;  // The time that calls have spent in flight.
  double finished = 0;      // The number of calls that have ended.

  // See method_avoidance.h. These fields are not summed for the pool.
  double failure_rate = kPriorFailureRate;  // Over the last few responses, however old they are.
  int consecutive_failures = 0;
  MonotonicTime failure_time;
};

struct BackendRecord {
  std::shared_ptr<BackendStats> stats;
  std::map<MethodId, MethodSums> methods = {};
  Score score = {};
  std::bitset<kMethodIdCount> avoided_methods = {};
  MonotonicTime error_time = MonotonicTime::InfinitePast();  // Time of the last server error.
};

struct PoolRecord {
  // A method of a generic backend counts as a read unless it is long-lived.
  MethodClass ClassOf(MethodId method) const {
    if (const etcd::MethodInfo* info = FindClusterMethod(method)) return info->kind;
    return long_lived_methods[static_cast<size_t>(method)] ? MethodClass::kStream
                                                           : MethodClass::kRead;
  }

  std::vector<BackendRecord> backends;     // In the order of View::backends.
  std::map<MethodId, MethodSums> methods;  // The totals of all backends, before the latest decay.
  std::bitset<kMethodIdCount> long_lived_methods;
  // For how long each method has had calls in flight without a break.
  std::array<double, kMethodIdCount> busy_seconds = {};
  MonotonicTime update_time = MonotonicTime::InfinitePast();  // When samples were last collected.
  MonotonicTime next_reset_time;  // Earliest time to discard the latencies of all slow backends.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_POOL_RECORD_H_
