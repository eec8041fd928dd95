// Implements the Balancers service (protos/synod/cluster/v1/balancers.proto).
#ifndef SYNOD_SERVICES_API_BALANCERS_BALANCERS_SERVICE_H_
#define SYNOD_SERVICES_API_BALANCERS_BALANCERS_SERVICE_H_

#include "services/api/call/registry.h"

namespace synod::api {

void RegisterBalancersService(const CallRegistry& calls);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_BALANCERS_BALANCERS_SERVICE_H_
