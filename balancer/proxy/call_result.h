// Classifies the result of an attempt for the backend's statistics. A failure that is not the
// backend's fault must neither eject the backend nor inflate its latency estimate.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_PROXY_CALL_RESULT_H_
#define SYNOD_BALANCER_PROXY_CALL_RESULT_H_

#include <optional>

#include "balancer/view/backend_stats.h"
#include "common/etcd/outcome.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"

namespace synod::balancer {

// Returns the outcome in a response's headers or trailers, if it has a well-formed one.
std::optional<etcd::Outcome> FindOutcome(const HeaderList& headers);

// Classifies response headers or trailers by the fault in their outcome. If there is no outcome, as
// in generic mode, only UNAVAILABLE and HTTP 502 to 504 count as failures, because servers also
// return INTERNAL, 500 and 501 for malformed requests.
CallResult ClassifyResult(const HeaderList& headers);

// Classifies a stream that was closed before its response was complete.
CallResult ClassifyResult(const StreamEnd& end);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CALL_RESULT_H_
