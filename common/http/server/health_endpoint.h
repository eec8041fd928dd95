// The etcd-compatible /health endpoint, shared by nodes and balancers.
#ifndef SYNOD_COMMON_HTTP_SERVER_HEALTH_ENDPOINT_H_
#define SYNOD_COMMON_HTTP_SERVER_HEALTH_ENDPOINT_H_

#include <string>

#include "absl/functional/function_ref.h"
#include "absl/types/span.h"
#include "common/http/server/endpoints.h"

namespace synod {

// Returns status 503 for the first of `alarms` ("NOSPACE") that the query does not exclude
// (?exclude=NOSPACE). Otherwise calls `unhealthy_reason` to check reads, which are linearizable
// unless the query has ?serializable=true. Returns status 200 if the reason is empty, and 503 if it
// is not. Reasons are uppercase words and are not escaped.
HttpResponse MakeHealthResponse(const HttpQuery& query, absl::Span<const std::string> alarms,
                                absl::FunctionRef<std::string(bool serializable)> unhealthy_reason);

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_HEALTH_ENDPOINT_H_
