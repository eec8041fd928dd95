// The etcd-compatible /health endpoint, shared by nodes and balancers.
#ifndef SYNOD_COMMON_HTTP_SERVER_HEALTH_ENDPOINT_H_
#define SYNOD_COMMON_HTTP_SERVER_HEALTH_ENDPOINT_H_

#include <string>

#include "absl/functional/function_ref.h"
#include "absl/types/span.h"
#include "common/http/server/endpoints.h"

namespace synod {

// Returns status 503 if `alarms` contains an alarm, such as "NOSPACE", that the query does not
// exclude with ?exclude=NOSPACE. Otherwise calls `unhealthy_reason` to check whether reads can be
// served. The check is for linearizable reads unless the query contains ?serializable=true. The
// status is 200 if the callback returns an empty string, and 503 otherwise. The reason is copied
// into the JSON response without escaping, so it must consist of plain uppercase words.
HttpResponse MakeHealthResponse(const HttpQuery& query, absl::Span<const std::string> alarms,
                                absl::FunctionRef<std::string(bool serializable)> unhealthy_reason);

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_HEALTH_ENDPOINT_H_
