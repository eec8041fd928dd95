// Estimates how much slower or faster than its pool each backend is, and derives the cost of a
// call.
#ifndef SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_LATENCY_H_
#define SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_LATENCY_H_

#include <optional>

#include "balancer/control/core/estimators/pool_record.h"

namespace synod::balancer {

// Adds `samples` to `sums`, which belong to a backend of `pool`. If the samples show that a slow
// backend has recovered, older latencies may be discarded, including those of other slow backends.
void AddLatencySamples(PoolRecord& pool, const MethodSamples& samples, MethodSums& sums);

// Sets each backend's cost and mean latency for `method_class`, and for reads also its
// Score::relative_latency. The cost includes a penalty for Score::excess_error_rate. Then decays
// the latencies by `seconds`, the time since the previous call. A moderate advantage of the backend
// at `leader_index` is ignored.
void ScoreLatencies(PoolRecord& pool, MethodClass method_class, std::optional<size_t> leader_index,
                    double seconds);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_LATENCY_H_
