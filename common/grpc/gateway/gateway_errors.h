// Builds the error responses of the JSON gateway. Both the gateway (json_gateway.h) and the
// balancer use these functions.
//
// Thread safety: pure functions.
#ifndef SYNOD_COMMON_GRPC_GATEWAY_GATEWAY_ERRORS_H_
#define SYNOD_COMMON_GRPC_GATEWAY_GATEWAY_ERRORS_H_

#include <string>

#include "absl/status/status.h"

namespace synod {

// Returns the HTTP status that corresponds to `code`.
int HttpStatusFor(absl::StatusCode code);

// Returns the JSON response body for a failed call. etcd 3.7 sends `code` and `message`, and older
// versions also repeat the message in an `error` field. Clients may read either `message` or
// `error`, so the body includes both.
std::string GatewayError(const absl::Status& status);
// Like GatewayError(), but formatted as the last line of a streaming response.
std::string GatewayStreamError(const absl::Status& status);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GATEWAY_GATEWAY_ERRORS_H_
