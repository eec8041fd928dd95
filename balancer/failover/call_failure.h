// An error that the balancer itself reports to a client.
#ifndef SYNOD_BALANCER_FAILOVER_CALL_FAILURE_H_
#define SYNOD_BALANCER_FAILOVER_CALL_FAILURE_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/policies/route_stats.h"

namespace synod::balancer {

struct RouteRule;

// Why a call ended without a complete response from a backend.
struct CallFailure {
  absl::StatusCode code = absl::StatusCode::kUnavailable;
  std::string reason = {};
  absl::string_view advice = {};  // A string literal. If empty, the default advice applies.
  bool is_missing_quorum = false;
  // In OnBackendDone(): the code with which the backend reset the stream, if it did. To
  // Call::Fail(): the code with which to reset the backend stream, if not CANCEL.
  std::optional<uint32_t> reset_code = {};
  int http_status = 0;  // For clients that do not use gRPC. If 0, it is derived from `code`.
  std::optional<Shedding> shedding = {};     // Set if the call was rejected to reduce the load.
  absl::Duration retry_delay = {};           // For such a call, when it is worth repeating.
  const RouteRule* shedding_rule = nullptr;  // The route whose limit applies, if not the call's.
  bool is_denial = false;  // The routes exclude the caller, so the call says nothing about them.
  bool is_safe_to_repeat = false;        // Even if the call was executed.
  absl::string_view exact_message = {};  // If set, a constant that the client gets instead.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_FAILOVER_CALL_FAILURE_H_
