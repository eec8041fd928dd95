// Converts the protobuf messages and gRPC errors received from nodes to plain C++ values. All
// returned strings are valid UTF-8, as the admin API requires.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_FROM_PROTO_H_
#define SYNOD_BALANCER_CONTROL_FROM_PROTO_H_

#include <grpcpp/support/status.h>

#include <string>

#include "balancer/control/core/observed.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::balancer {

// Converts a node's view of the cluster, skipping invalid client URLs.
NodeView FromProto(const cluster::v1::View& message);

// Returns true if an RPC ended because the node cannot be reached. Returns false if the node closed
// the connection normally or if the error message in `status` does not give a cause.
bool IndicatesUnreachable(const grpc::Status& status);

// Returns a human-readable explanation of why an RPC to a node failed.
std::string DescribeError(const grpc::Status& status);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_FROM_PROTO_H_
