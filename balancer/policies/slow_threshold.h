// Defines when a backend counts as slow, for the `performance` policy and for load-based weights.
#ifndef SYNOD_BALANCER_POLICIES_SLOW_THRESHOLD_H_
#define SYNOD_BALANCER_POLICIES_SLOW_THRESHOLD_H_

#include <algorithm>

#include "absl/time/time.h"
#include "absl/types/span.h"

namespace synod::balancer {

// Returns the latency above which a backend is slow compared with the others. `latencies` holds one
// value per backend and must not be empty. The function reorders it.
//
// The margin is wide, so that scheduling noise does not make one of several equal backends slow.
// The reference is the median rather than the minimum for two reasons. The leader serves
// linearizable reads faster than an equal follower does. Also, at most half of the backends can be
// slow, so the calls never concentrate on one backend out of many.
inline absl::Duration SlowThreshold(absl::Span<absl::Duration> latencies) {
  const auto median = latencies.begin() + (latencies.size() - 1) / 2;
  std::nth_element(latencies.begin(), median, latencies.end());
  return *median * 3 + absl::Milliseconds(2);
}

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_SLOW_THRESHOLD_H_
