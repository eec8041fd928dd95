// The responses of etcd's /health and /version endpoints, shared by nodes and balancers.
#ifndef SYNOD_COMMON_ETCD_HTTP_RESPONSES_H_
#define SYNOD_COMMON_ETCD_HTTP_RESPONSES_H_

#include <string>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/http/server/endpoints.h"

namespace synod {

// Returns whether `query` contains name=value.
bool HasParameter(const HttpQuery& query, const std::string& name, absl::string_view value);

// Returns status 503 if `alarms` contains an alarm. A query such as ?exclude=NOSPACE makes the
// check ignore the named alarm. If no alarm remains, calls `unhealthy_reason` to check whether
// linearizable reads can be served. With ?serializable=true, serializable reads are checked
// instead. The status is 200 if the callback returns an empty string, and 503 otherwise. The
// returned string is copied into the JSON response without escaping, so it must consist of plain
// uppercase words.
HttpResponse MakeHealthResponse(const HttpQuery& query, absl::Span<const std::string> alarms,
                                absl::FunctionRef<std::string(bool serializable)> unhealthy_reason);

// Returns the etcd version whose API Synod implements.
HttpResponse MakeVersionResponse();

}  // namespace synod

#endif  // SYNOD_COMMON_ETCD_HTTP_RESPONSES_H_
