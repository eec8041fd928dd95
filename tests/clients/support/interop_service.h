// The service for gRPC's interoperability tests (doc/interop-test-descriptions.md in grpc/grpc),
// implemented on Synod's gRPC layer.
#ifndef SYNOD_TESTS_CLIENTS_SUPPORT_INTEROP_SERVICE_H_
#define SYNOD_TESTS_CLIENTS_SUPPORT_INTEROP_SERVICE_H_

#include "common/grpc/service.h"

namespace synod::clients {

// Returns the methods of grpc.testing.TestService.
GrpcMethods InteropMethods();

}  // namespace synod::clients

#endif  // SYNOD_TESTS_CLIENTS_SUPPORT_INTEROP_SERVICE_H_
