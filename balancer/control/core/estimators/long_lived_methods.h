// Finds the methods of a generic service whose duration says nothing about the backend.
//
// HTTP/2 does not distinguish streams from unary calls. Little's law gives the mean duration of a
// method's calls even if none has ended, which identifies both streams and long polls.
#ifndef SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_LONG_LIVED_METHODS_H_
#define SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_LONG_LIVED_METHODS_H_

#include "balancer/control/core/estimators/pool_record.h"

namespace synod::balancer {

// Updates PoolRecord::long_lived_methods and MethodClassStats::long_lived_calls. `seconds` is the
// time since the previous call.
void FindLongLivedMethods(PoolRecord& pool, double seconds);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_ESTIMATORS_LONG_LIVED_METHODS_H_
