// Estimates by how much the rate of server errors of each backend exceeds that of the others.
#ifndef SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_ERROR_RATE_H_
#define SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_ERROR_RATE_H_

#include "balancer/control/core/estimators/pool_record.h"

namespace synod::balancer {

// Sets the two error rates in each backend's Score. Then decays the error sums by `seconds`, the
// time since the previous call.
void ScoreErrors(PoolRecord& pool, double seconds);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_ERROR_RATE_H_
