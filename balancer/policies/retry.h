// Decides whether a call goes to another backend after a failed attempt, and remembers whether any
// attempt may have been executed. The proxy and the simulator both run this code.
//
// Pure. Thread-safety: none; one worker owns a budget and the states of its calls.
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

// gRFC A6, "Throttling retry attempts and hedged RPCs", with its recommended numbers: a retryable
// failure costs one token of ten, a success earns a tenth, and a retry needs more than half.
class RetryBudget {
 public:
  void OnSuccess() { tokens_ = std::min(kMaxTokens, tokens_ + kTokenRatio); }

  // Counts the failure; true when it may be retried.
  bool OnFailure() {
    tokens_ = std::max(0.0, tokens_ - 1);
    return tokens_ > kMaxTokens / 2;
  }

 private:
  static constexpr double kMaxTokens = 10;
  static constexpr double kTokenRatio = 0.1;
  double tokens_ = kMaxTokens;
};

// A read that a backend worked on for so long when it died may have taken all its memory. Given to
// the next backend, it would end that one, too. Only a connection that the backend's end closes
// tells of its death: a silent backend may be cut off, and other reads then wait for their second
// try.
inline constexpr absl::Duration kCrashSuspectThreshold = absl::Milliseconds(500);

// An attempt that failed before any part of its response was forwarded.
struct FailedAttempt {
  enum class Kind : uint8_t {
    kUnprocessed,     // Refused, above GOAWAY's stream ID, or never written.
    kNotExecuted,     // The backend failed it by its own fault, with the outcome "not executed".
    kUnknown,         // The backend failed it by its own fault, with any other outcome.
    kConnectionLost,  // The connection ended after the request was written.
  };
  Kind kind;
  bool request_buffered = true;  // The whole request is still buffered and the client still waits.
  absl::Duration
      time_until_close{};  // How long the backend had the call, if it closed the connection.
};

// The attempts of one call.
class RetryState {
 public:
  enum class Verdict : uint8_t {
    kRetry,
    kFail,
    kSuspectedCrash,  // Give up because the call may have killed its backend.
  };

  // `idempotent`: executing the call twice has the same effect as executing it once.
  explicit RetryState(bool idempotent = false) : idempotent_(idempotent) {}

  // Routes the next attempt, to a backend that the call has not tried if there is one.
  Route Pick(Router& router, absl::string_view path, absl::Duration now);

  // Records the failure of the attempt on `route`, which has a backend.
  //
  // A call gets at most one attempt per backend and one more. An attempt that may have been
  // executed is repeated only if the call is idempotent. Retries are charged to `budget`, with two
  // exceptions: unprocessed attempts (gRFC A6, "transparent retries"), and a call's first lost
  // connection, because all calls of a dead backend fail at once and one retry each is no storm.
  Verdict OnFailure(const FailedAttempt& failed, const Route& route, RetryBudget& budget);

  bool idempotent() const { return idempotent_; }
  // Whether a failed attempt may have been executed. If so, the client must never be told that the
  // call was not executed, whatever later attempts report.
  bool maybe_executed() const { return maybe_executed_; }
  // Whether every eligible backend has been tried once.
  bool tried_all() const { return tried_all_; }

 private:
  bool idempotent_;
  bool maybe_executed_ = false;
  bool tried_all_ = false;
  size_t attempts_ = 0;
  std::vector<std::string> tried_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_RETRY_H_
