// Turns an error of the balancer into a response. The message says what has failed, whether the
// call was executed, and whether a retry is safe.
//
// Thread safety: pure functions.
#ifndef SYNOD_BALANCER_PROXY_ERROR_RESPONSE_H_
#define SYNOD_BALANCER_PROXY_ERROR_RESPONSE_H_

#include <string>

#include "balancer/failover/call_failure.h"
#include "common/http/header_list.h"

namespace synod::balancer {

// How far a call had come when it failed.
enum class CallProgress : uint8_t {
  kNotExecuted,
  kMaybeExecuted,
  kResponding,  // The client has received response headers.
  kStreaming,   // Likewise, for a call that might have lasted indefinitely.
};

struct ErrorResponse {
  HeaderList headers;  // These are trailers if the response has begun.
  std::string body;    // Only for a client that does not use gRPC.
};

ErrorResponse MakeErrorResponse(const CallFailure& failure, CallProgress progress, bool is_grpc);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_ERROR_RESPONSE_H_
