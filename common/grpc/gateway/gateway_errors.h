// The errors of the JSON gateway, shared by the gateway itself (json_gateway.h) and the balancer.
//
// Thread-safety: pure functions.
#ifndef SYNOD_COMMON_GRPC_GATEWAY_GATEWAY_ERRORS_H_
#define SYNOD_COMMON_GRPC_GATEWAY_GATEWAY_ERRORS_H_

#include <string>

#include "absl/status/status.h"

namespace synod {

// The HTTP status that says the same.
int HttpStatusFor(absl::StatusCode code);

// The answer to a call that failed, as JSON. etcd 3.7 tells code and message, older ones the
// message as `error`, too; clients look for either.
std::string GatewayError(const absl::Status& status);
// The same as the last line of a stream.
std::string GatewayStreamError(const absl::Status& status);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GATEWAY_GATEWAY_ERRORS_H_
