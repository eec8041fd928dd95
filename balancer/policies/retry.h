// Decides whether to retry a call after a failed attempt, and tracks whether any attempt may have
// been executed. The proxy and the simulator both run this code.
//
// Deterministic and not thread-safe. Each worker thread owns one RetryBudget, and one RetryState
// for each of its calls.
#ifndef SYNOD_BALANCER_POLICIES_RETRY_H_
#define SYNOD_BALANCER_POLICIES_RETRY_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/policies/router.h"

namespace synod::balancer {

// Implements gRFC A6, "Throttling retry attempts and hedged RPCs", with the recommended values. The
// budget holds up to ten tokens. A retryable failure costs one token, and a success adds 0.1
// tokens. Retries are allowed while more than half of the tokens remain.
class RetryBudget {
 public:
  void OnSuccess() { tokens_ = std::min(kMaxTokens, tokens_ + kTokensPerSuccess); }

  // Records a failure. Returns true if a retry is allowed.
  bool OnFailure() {
    tokens_ = std::max(0.0, tokens_ - 1);
    return tokens_ > kMaxTokens / 2;
  }

 private:
  static constexpr double kMaxTokens = 10;
  static constexpr double kTokensPerSuccess = 0.1;
  double tokens_ = kMaxTokens;
};

// If a backend dies after working on a read for this long, the read may have exhausted the
// backend's memory. A retry could crash the next backend too, so such a read is not retried. The
// rule applies only if the backend closed the connection. A backend that merely stops responding
// may be cut off by a network partition, so its reads are still retried.
inline constexpr absl::Duration kSuspectedCrashThreshold = absl::Milliseconds(500);

// An attempt that failed before any part of its response was forwarded.
struct FailedAttempt {
  enum class Kind : uint8_t {
    kUnprocessed,     // REFUSED_STREAM, stream ID above GOAWAY's last ID, or never sent.
    kNotExecuted,     // The backend failed the call and reported that it was not executed.
    kUnknown,         // The backend failed the call and may have executed it.
    kConnectionLost,  // The connection ended after the request was written.
  };
  Kind kind;
  bool request_buffered = true;  // The whole request is buffered and the client is still waiting.
  absl::Duration time_until_close{};  // Attempt duration, if the backend closed the connection.
};

// Retry state of one call.
class RetryState {
 public:
  enum class Verdict : uint8_t {
    kRetry,
    kFail,
    kSuspectedCrash,  // Do not retry, because the call may have crashed its backend.
  };

  // `idempotent` means that executing the call twice has the same effect as executing it once.
  explicit RetryState(bool idempotent = false) : idempotent_(idempotent) {}

  // Routes the next attempt, preferring backends that the call has not tried.
  Route Pick(Router& router, absl::string_view path, absl::Duration now);

  // Records that the attempt on `route` failed. Precondition: `route` has a backend.
  //
  // The number of attempts is limited to the number of backends plus one. An attempt that may have
  // been executed is retried only if the call is idempotent.
  //
  // Retries are charged to `budget`, with two exceptions. Retrying an unprocessed attempt is free
  // (gRFC A6, "transparent retries"). The retry is also free the first time that a call loses its
  // connection. When a backend dies, all of its calls fail at once, and their retries would
  // otherwise exhaust the budget. One free retry per call cannot cause a retry storm.
  Verdict OnFailure(const FailedAttempt& attempt, const Route& route, RetryBudget& budget);

  bool idempotent() const { return idempotent_; }
  // Returns true if a failed attempt may have been executed. In that case the call must never be
  // reported as not executed, regardless of later attempts.
  bool maybe_executed() const { return maybe_executed_; }
  // Returns true if every eligible backend has been tried.
  bool has_tried_all_backends() const { return tried_all_backends_; }

 private:
  bool idempotent_;
  bool maybe_executed_ = false;
  bool tried_all_backends_ = false;
  size_t attempt_count_ = 0;
  std::vector<std::string> tried_addresses_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_RETRY_H_
