// gRPC server reflection, served from the descriptors compiled into the binary. Newer clients try
// v1 first, and older clients support only v1alpha.
#ifndef SYNOD_SERVICES_API_REFLECTION_SERVICE_H_
#define SYNOD_SERVICES_API_REFLECTION_SERVICE_H_

#include "common/grpc/service.h"

namespace synod::api {

// Registers the v1 and v1alpha reflection methods. Reflection RPCs read `methods` to list the
// services, so `methods` must outlive these RPCs.
void RegisterReflectionService(GrpcMethods& methods);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_REFLECTION_SERVICE_H_
