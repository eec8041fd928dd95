// Classifies the result of sending a call to a backend. The classification goes into the backend's
// statistics. If a failure is not the backend's fault, it must not get the backend ejected from
// load balancing or inflate the backend's latency estimate.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_FAILOVER_CALL_RESULT_H_
#define SYNOD_BALANCER_FAILOVER_CALL_RESULT_H_

#include <cstdint>
#include <optional>

#include "absl/status/status.h"
#include "balancer/policies/retry.h"
#include "balancer/view/backend_stats.h"
#include "common/grpc/outcome.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"

namespace synod::balancer {

// Parses the synod-outcome entry (common/grpc/outcome.h) in a response's headers or trailers.
// Returns nullopt if the entry is missing or malformed.
std::optional<rpc::Outcome> FindOutcome(const HeaderList& headers);

// Classifies a response by its synod-outcome entry, which says who is at fault. Servers other than
// Synod do not send that entry. For them, a status that either the server or the request can cause,
// such as UNAVAILABLE or INTERNAL, is a kServerError.
CallResult ClassifyResult(const HeaderList& headers);

// Returns the failure that a response reports, or nullopt if another attempt cannot help because
// the call succeeded or the client is at fault. `result` is ClassifyResult(headers).
std::optional<FailedAttempt> FindRetryableFailure(const HeaderList& headers, CallResult result);

// Classifies a stream that was closed before its response was complete.
CallResult ClassifyResult(const StreamEnd& end);

// Returns the status that a client derives from these response headers or trailers, or nullopt if
// they contain neither a gRPC status nor an HTTP error.
std::optional<absl::StatusCode> FindStatusCode(const HeaderList& headers);

// Returns the status that a client derives from a stream reset with this HTTP/2 error code.
absl::StatusCode StatusCodeOfReset(uint32_t reset_code);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_FAILOVER_CALL_RESULT_H_
