// What the end of an attempt says about its backend. A failure that is not the backend's fault must
// neither eject the backend nor make it look slow.
//
// Thread-safety: pure functions.
#ifndef SYNOD_BALANCER_PROXY_CALL_RESULT_H_
#define SYNOD_BALANCER_PROXY_CALL_RESULT_H_

#include <optional>

#include "balancer/view/backend_stats.h"
#include "common/etcd/outcome.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"

namespace synod::balancer {

// Returns the outcome in a response's headers or trailers, if it has a well-formed one.
std::optional<etcd::Outcome> OutcomeIn(const HeaderList& section);

// Judges the headers or the trailers of a response by the fault that their outcome names. Without
// an outcome, as from the backends of generic mode, only UNAVAILABLE and HTTP 502 to 504 are
// failures: servers also respond to malformed requests with INTERNAL, 500 and 501.
CallResult ResultOf(const HeaderList& section);

// Judges a stream that was closed before its response was complete.
CallResult ResultOf(const StreamEnd& end);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CALL_RESULT_H_
