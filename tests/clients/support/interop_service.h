// The server of gRPC's interoperability tests (grpc/grpc, doc/interop-test-descriptions.md) on
// Synod's own gRPC layer.
#ifndef SYNOD_TESTS_CLIENTS_SUPPORT_INTEROP_SERVICE_H_
#define SYNOD_TESTS_CLIENTS_SUPPORT_INTEROP_SERVICE_H_

#include "common/grpc/service.h"

namespace synod::clients {

// The methods of grpc.testing.TestService.
GrpcMethods InteropMethods();

}  // namespace synod::clients

#endif  // SYNOD_TESTS_CLIENTS_SUPPORT_INTEROP_SERVICE_H_
