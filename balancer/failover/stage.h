// An attempt stage: one step that a call passes before each attempt on a backend.
//
// A stage returns decisions, and CallStateMachine carries them out. A stage may change the
// request's headers, route and pool, but its methods never start, cancel, fail or delete the call.
// A stage that waits for an event of its own reports it with CallStateMachine::Resume() or
// Review().
//
// Not thread-safe. Each stage belongs to one call.
#ifndef SYNOD_BALANCER_FAILOVER_STAGE_H_
#define SYNOD_BALANCER_FAILOVER_STAGE_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "balancer/failover/call_failure.h"
#include "balancer/policies/retry.h"
#include "balancer/view/backend_stats.h"
#include "common/grpc/outcome.h"
#include "common/http/header_list.h"

namespace synod::balancer {

class CallStateMachine;

// A stage's decision before an attempt.
struct [[nodiscard]] Step {
  enum class Kind : uint8_t { kContinue, kWait, kRestart, kFail };

  static Step Continue() { return {}; }
  // Runs the same stage again after `delay`, or earlier if the stage asks for that.
  static Step Wait(absl::Duration delay = absl::InfiniteDuration()) { return {Kind::kWait, delay}; }
  // Runs all stages again, from the first one.
  static Step Restart() { return {Kind::kRestart}; }
  static Step Fail(CallFailure failure) {
    return {.kind = Kind::kFail, .failure = std::make_unique<CallFailure>(std::move(failure))};
  }

  bool continues() const { return kind == Kind::kContinue; }

  Kind kind = Kind::kContinue;
  absl::Duration delay = {};
  std::unique_ptr<CallFailure> failure = {};
};

// A stage's decision about an attempt that is running or has failed. Every verdict but Accept()
// ends the attempt, and hides its response from the client.
struct [[nodiscard]] Verdict {
  enum class Kind : uint8_t { kAccept, kRetry, kRetryLater, kFail };

  // Leaves the decision to the following stages. If all accept a response, the client receives it.
  static Verdict Accept() { return {}; }
  // These two require CallStateMachine::CanRetry(). RetryLater() waits for a backoff or a new view.
  static Verdict Retry() { return {Kind::kRetry}; }
  static Verdict RetryLater() { return {Kind::kRetryLater}; }
  static Verdict Fail(CallFailure failure) {
    return {.kind = Kind::kFail, .failure = std::make_unique<CallFailure>(std::move(failure))};
  }

  // Marks the response as an instruction to the balancer, such as a redirect. The attempt then
  // counts with `result` instead of its status, and the backend ends the stream by itself.
  Verdict AsInstruction(CallResult result) && {
    instruction_result = result;
    return std::move(*this);
  }

  bool accepts() const { return kind == Kind::kAccept; }

  Kind kind = Kind::kAccept;
  std::optional<CallResult> instruction_result = {};
  std::unique_ptr<CallFailure> failure = {};
};

// How an attempt has failed.
struct AttemptError {
  // The headers or trailers with the status. Null if the stream has ended without one, or was never
  // opened. The next three fields apply only to that case.
  const HeaderList* response = nullptr;
  std::string reason = {};
  std::optional<uint32_t> reset_code = {};  // For the client, unless the call is retried.
  bool has_response_begun = false;

  std::optional<rpc::Outcome> outcome = {};     // What `response` says about the execution.
  std::optional<FailedAttempt> retryable = {};  // Unset if another attempt cannot help.
  bool follows_possible_execution = false;      // An earlier attempt may have been executed.
};

class Stage {
 public:
  enum class Event : uint8_t {
    // Only the stage at which the call waits receives these three.
    kRequestData,   // The request has grown or ended.
    kNewView,       // The pool has a new view.
    kWaitCanceled,  // Before() will not run again for this wait.

    kSweep,     // Occurs several times per second.
    kStream,    // The response has a second message.
    kMove,      // The attempt is about to be abandoned in favor of another backend.
    kDrain,     // The balancer is shutting down.
    kFinished,  // The client has its result or has left, so no attempt will follow.
  };

  Stage() = default;
  Stage(const Stage&) = delete;
  Stage& operator=(const Stage&) = delete;
  virtual ~Stage() = default;

  // Decisions. The stages are asked in order, until one does not continue or accept.

  // Runs before each attempt, and again after a wait or a restart.
  virtual Step Before(CallStateMachine& /*call*/) { return Step::Continue(); }
  // Runs when CallStateMachine::Review() is called.
  virtual Verdict During(CallStateMachine& /*call*/) { return Verdict::Accept(); }
  // Runs unless the attempt has succeeded. May amend `error` for the following stages.
  virtual Verdict After(CallStateMachine& /*call*/, AttemptError& /*error*/) {
    return Verdict::Accept();
  }

  // Notifications, which all stages receive.

  // The attempt has a stream, and its request headers can be completed.
  virtual void OnSend(CallStateMachine& /*call*/) {}
  // The attempt has received headers without an error, and a body follows.
  virtual void OnResponse(const HeaderList& /*headers*/) {}
  // Runs once for each attempt. `code` is the status of the response, if there is one. Returns the
  // result that counts in the backend's statistics.
  virtual CallResult OnAttemptEnded(CallResult result, std::optional<absl::StatusCode> /*code*/) {
    return result;
  }
  // Returns true to end the stage's wait early.
  virtual bool Observe(CallStateMachine& /*call*/, Event /*event*/) { return false; }

  // Explanations.

  // Returns true if the backend is not to blame for `silence`.
  virtual bool ExcusesSilence(const CallStateMachine& /*call*/, absl::Duration /*silence*/) const {
    return false;
  }
  // Returns the outage of the whole pool that keeps the call from succeeding, if there is one.
  virtual std::optional<CallFailure> FindOutage(const CallStateMachine& /*call*/) const {
    return std::nullopt;
  }
  // May change an error of the balancer before the client receives it.
  virtual void AdjustFailure(const CallStateMachine& /*call*/, CallFailure& /*failure*/) const {}
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_FAILOVER_STAGE_H_
