// /health as etcd has it, for a node and for the front door.
#ifndef SYNOD_COMMON_HTTP_SERVER_HEALTH_ENDPOINT_H_
#define SYNOD_COMMON_HTTP_SERVER_HEALTH_ENDPOINT_H_

#include <string>

#include "absl/functional/function_ref.h"
#include "absl/types/span.h"
#include "common/http/server/endpoints.h"

namespace synod {

// 503 for the first of the `alarms` ("NOSPACE") that the query does not exclude (?exclude=NOSPACE),
// else for what `why_not` says of reads, linearizable ones unless ?serializable=true; 200 when it
// says nothing. Reasons are words in capitals, and are not escaped.
HttpResponse MakeHealthResponse(const HttpQuery& query, absl::Span<const std::string> alarms,
                                absl::FunctionRef<std::string(bool serializable)> unhealthy_reason);

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_HEALTH_ENDPOINT_H_
