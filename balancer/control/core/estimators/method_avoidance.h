// Finds the methods that keep failing on one backend. Every status except OK counts as a failure.
//
// A policy that prefers a fast backend may send it all calls of a method, which leaves nothing to
// compare its errors with. A broken backend may also return a status that blames the client. Trying
// the other backends settles both cases, and does not affect other methods.
#ifndef SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_METHOD_AVOIDANCE_H_
#define SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_METHOD_AVOIDANCE_H_

#include "balancer/control/core/estimators/pool_record.h"

namespace synod::balancer {

// Updates the failure rate and the current run of failures in `sums`.
void AddFailureSamples(const MethodSamples& samples, MonotonicTime now, MethodSums& sums);

// Marks the methods in BackendRecord::avoided_methods, which the caller must have cleared.
void FindAvoidedMethods(PoolRecord& pool);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_METHOD_AVOIDANCE_H_
