// Makes every decision on whether and when a call is sent again. The proxy and the simulator only
// report events to these classes, and carry out their verdicts:
//
//   RetryState   The retries that need no configuration. Tracks whether the call may have run.
//   RepeatState  The further attempts that the retry or hedging policy of a route allows.
//
// The decision never depends on the text of an error. It uses the table of methods that nodes and
// balancers share (common/etcd/methods.h) and the outcome of the attempt (common/grpc/outcome.h).
//
// Deterministic and not thread-safe. Each worker thread owns one RetryBudget, and one RetryState
// for each of its calls.
#ifndef SYNOD_BALANCER_POLICIES_RETRY_H_
#define SYNOD_BALANCER_POLICIES_RETRY_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/policies/route_table.h"
#include "balancer/policies/router.h"
#include "common/base/backoff.h"
#include "common/base/monotonic_time.h"
#include "common/base/random.h"

namespace synod::balancer {

// Implements gRFC A6, "Throttling retry attempts and hedged RPCs". A retryable failure costs one
// token. Immediate retries are allowed while more than half of the tokens remain.
class RetryBudget {
 public:
  struct Options {
    double max_tokens = 10;
    double tokens_per_success = 0.1;
  };

  RetryBudget() : RetryBudget(Options()) {}
  explicit RetryBudget(const Options& options) : options_(options), tokens_(options.max_tokens) {}

  void OnSuccess() {
    tokens_ = std::min(options_.max_tokens, tokens_ + options_.tokens_per_success);
  }

  // Records a failure. Returns true if a retry is allowed.
  bool OnFailure() {
    tokens_ = std::max(0.0, tokens_ - 1);
    return allows_retry();
  }
  bool allows_retry() const { return tokens_ > options_.max_tokens / 2; }

 private:
  Options options_;
  double tokens_;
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
  enum class Remedy : uint8_t {
    kAny,           // Another backend may succeed now, and this backend may succeed later.
    kWait,          // The cluster has no leader, so other backends would fail too.
    kOtherBackend,  // The backend had an internal error, which waiting does not fix.
  };

  Kind kind;
  Remedy remedy = Remedy::kAny;
  bool request_buffered = true;  // The whole request is buffered and the client is still waiting.
  absl::Duration time_until_close{};  // Attempt duration, if the backend closed the connection.
  bool has_error_response = false;    // The client can be given the backend's own error.
};

// Returns true if a majority of the voters in `view` are in contact with a quorum.
bool HasQuorum(const View& view);

// Returns one line that says which voters are missing. Precondition: !HasQuorum(view).
std::string DescribeMissingQuorum(const View& view);

// Returns true if the backend with this address is ready in `view`.
bool IsReady(const View& view, absl::string_view address);

struct RetryRules {
  bool idempotent = false;        // Executing the call twice has the same effect as once.
  bool may_crash_backend = true;  // `crash_threshold` applies.
  // How long the call may wait for the cluster to recover. Zero disables waiting and moving.
  absl::Duration max_wait{};
  absl::Duration timeout = absl::InfiniteDuration();  // The client's timeout.
  absl::Duration crash_threshold = kSuspectedCrashThreshold;
  // How long a call to a generic pool may wait for a backend that accepts it.
  absl::Duration max_backend_wait{};
};

// Retry state of one call.
class RetryState {
 public:
  enum class Verdict : uint8_t {
    kRetry,
    kWait,  // Retry after NextWait(), or earlier if the view changes.
    kFail,
    kSuspectedCrash,  // Do not retry, because the call may have crashed its backend.
  };

  RetryState() = default;
  RetryState(const RetryRules& rules, MonotonicTime now);

  // Routes the next attempt, preferring backends that the call has not tried. For `hash_key`, see
  // Attempt in router.h.
  Route Pick(Router& router, absl::string_view path, MonotonicTime now,
             absl::string_view hash_key = {}, MethodId method = MethodId::kOther);

  // Makes Pick() treat the backend as already tried.
  void Avoid(const Backend& backend) { tried_addresses_.push_back(backend.address); }
  bool HasTried(const Backend& backend) const {
    return std::ranges::count(tried_addresses_, backend.address) > 0;
  }

  // Records that the attempt on `route` failed. Precondition: `route` has a backend.
  //
  // An attempt that may have been executed is retried only if the call is idempotent. The number
  // of immediate attempts is limited to the number of backends plus one. After that, the call waits
  // before each attempt, for as long as CanWait() is true. Internal errors fail the call instead,
  // but only if that many occur in a row, so that a call that has waited can still pass over a
  // damaged backend.
  //
  // Immediate retries are charged to `budget`, with two exceptions. Retrying an unprocessed attempt
  // is free (gRFC A6, "transparent retries"). The retry is also free the first time that a call
  // loses its connection. When a backend dies, all of its calls fail at once, and their retries
  // would otherwise exhaust the budget. One free retry per call cannot cause a retry storm.
  Verdict OnFailure(const FailedAttempt& attempt, const Route& route, RetryBudget& budget,
                    MonotonicTime now);

  // Returns true until `max_wait` has elapsed or the client's deadline is close. A call that stops
  // waiting shortly before its deadline can still tell the client why it failed.
  bool CanWait(MonotonicTime now) const { return now < wait_deadline_; }

  // Returns true if the call may be sent to the shard that a redirect names.
  bool MayFollowRedirect(bool is_unary_write) const {
    return !is_unary_write || rules_.idempotent || !maybe_executed_;
  }

  // Returns the time to wait before the next attempt. The delay grows exponentially and ends no
  // later than the moment when CanWait() becomes false.
  absl::Duration NextWait(MonotonicTime now);
  MonotonicTime wait_deadline() const { return wait_deadline_; }

  // Must be called if the view changes during a wait. Makes all backends eligible again.
  void OnViewChanged() { tried_addresses_.clear(); }

  // Returns true if the attempt on `route` should be abandoned for one on another backend. That is
  // the case if the backend is not ready in `view`, or if a write went to a leader that has been
  // replaced. Draining and ejection move only streams. `is_sent` is true if the backend may have
  // received the request.
  bool ShouldMove(const Route& route, const View& view, bool is_sent) const;
  // Records that the attempt on `route` was abandoned without a result.
  void OnMoved(const Route& route, bool is_sent);

  // Resets the limits on attempts and on waiting. A stream may outlive any number of backends, so
  // each failure after a healthy period counts as the first one.
  void ResetLimits(MonotonicTime now);
  // Ends the waiting of a generic call whose pool will get no more backends.
  void StopWaiting() { wait_deadline_ = MonotonicTime::InfinitePast(); }

  // Records that the backend did not know the write's session. Returns true if the write may be
  // sent again in a new session. That is safe only if no earlier attempt may have been executed.
  bool OnSessionExpired();

  // Records that the write's session has stored a rejection, so no attempt was or will be executed.
  void OnAllAttemptsRejected() { maybe_executed_ = false; }

  // Returns the latest time at which an error still reaches the client before its deadline.
  MonotonicTime last_useful_time() const { return last_useful_time_; }
  const RetryRules& rules() const { return rules_; }
  void set_idempotent(bool idempotent) { rules_.idempotent = idempotent; }

  // Returns true if a failed attempt may have been executed. In that case the call must never be
  // reported as not executed, regardless of later attempts.
  bool maybe_executed() const { return maybe_executed_; }

  // Returns true if the budget has denied a retry of this call.
  bool was_throttled() const { return was_throttled_; }

  // Returns true if every eligible backend has been tried.
  bool has_tried_all_backends() const { return tried_all_backends_; }

 private:
  RetryRules rules_;
  MonotonicTime start_time_;
  MonotonicTime last_useful_time_;  // The client's deadline minus a margin.
  MonotonicTime wait_deadline_;
  Backoff backoff_{absl::Milliseconds(10), absl::Milliseconds(500)};
  bool maybe_executed_ = false;
  bool was_throttled_ = false;
  bool tried_all_backends_ = false;
  uint8_t expired_sessions_ = 0;
  size_t attempt_count_ = 0;
  size_t consecutive_internal_errors_ = 0;
  std::vector<std::string> tried_addresses_;
};

// Applies a route's retry or hedging policy to one call. Source: gRFC A6, "gRPC Retry Design".
class RepeatState {
 public:
  // An attempt that has ended, after all retries that its own RetryState allowed.
  struct Failure {
    absl::StatusCode code;
    bool has_response = false;  // False if the backend was unreachable or the connection was lost.
    bool maybe_executed = false;
    absl::string_view pushback = {};  // The response's grpc-retry-pushback-ms.
  };
  struct Verdict {
    // The failure is the call's result, even if other attempts are running.
    bool ends_call = false;
    std::optional<absl::Duration> delay = {};  // Unset if no further attempt may start.
    bool is_throttled = false;                 // The budget has denied that attempt.
  };

  explicit RepeatState(const RepeatPolicy& policy)
      : policy_(policy), backoff_(policy.initial_backoff) {}

  const std::optional<absl::Duration>& hedging_delay() const { return policy_.hedging_delay; }
  bool has_attempts_left() const { return attempt_count_ < policy_.max_attempts; }
  void OnAttemptStarted() { ++attempt_count_; }
  // Repeating a call that was shed would add to the overload.
  void OnShed() { policy_.max_attempts = attempt_count_; }

  // Retries are charged to `budget`, with the exception described for RetryState::OnFailure().
  // `time_left` is the rest of the client's timeout.
  Verdict OnFailure(const Failure& failure, absl::Duration time_left, RetryBudget& budget,
                    Random& random);

 private:
  std::optional<absl::Duration> NextDelay(absl::string_view pushback, Random& random);

  RepeatPolicy policy_;
  absl::Duration backoff_;
  size_t attempt_count_ = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_RETRY_H_
