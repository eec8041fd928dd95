// Compares the latency and the errors of each backend with those of the pool. The Scorer collects
// the samples and runs the four estimators in estimators/.
//
// Every comparison is made per method, so an expensive method says nothing about the backend that
// served it, and neither does a request that fails everywhere. A difference counts only if it is
// statistically significant. Equal backends therefore get exactly the same score, and noise does
// not load them unevenly.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CORE_SCORING_H_
#define SYNOD_BALANCER_CONTROL_CORE_SCORING_H_

#include "balancer/control/core/estimators/pool_record.h"
#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class Scorer {
 public:
  // Collects the samples of the backends in `view` and updates MethodClassStats::cost, unless that
  // was done very recently. Always sets Backend::score, Backend::avoided_methods and
  // View::long_lived_methods.
  void Update(MonotonicTime now, View& view);

 private:
  PoolRecord pool_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_SCORING_H_
