// What a node said, as plain values. Whatever it says, all text is UTF-8: the admin interface could
// pass on nothing else.
//
// Thread-safety: pure functions.
#ifndef SYNOD_BALANCER_CONTROL_FROM_PROTO_H_
#define SYNOD_BALANCER_CONTROL_FROM_PROTO_H_

#include <grpcpp/support/status.h>

#include <string>

#include "balancer/control/observed.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::balancer {

// Client URLs that are none are left out.
NodeView FromProto(const cluster::v1::View& message);

// Why a call to a node ended that should not have, for people.
std::string DescribeError(const grpc::Status& status);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_FROM_PROTO_H_
