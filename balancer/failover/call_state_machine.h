// The backend side of a call: a sequence of attempts, each of which is a stream to a backend.
//
// Before each attempt, Advance() runs the call's stages (stage.h) in order. They choose the
// backend, and may make the call wait. After a failed attempt, the same stages decide what follows.
// An attempt is also abandoned if a new view shows that its backend is no longer usable.
//
//              +--------------------- Restart, Retry ------------------------+
//              v                                                             |
//   Start() -> stages --- Continue ---> kConnecting ---> kOpen --- error ---> stages
//              |  ^                                        |                 |
//              Wait: kSuspended                            v                 Accept, Fail
//                                                       Listener <-----------+
//
// Deterministic and not thread-safe. A subclass provides the clock, the timer and the streams, so
// the proxy (proxy/backend_call.h) and the simulator both run this code. No callback may delete the
// call.
#ifndef SYNOD_BALANCER_FAILOVER_CALL_STATE_MACHINE_H_
#define SYNOD_BALANCER_FAILOVER_CALL_STATE_MACHINE_H_

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/container/inlined_vector.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/failover/call_context.h"
#include "balancer/failover/call_failure.h"
#include "balancer/failover/stage.h"
#include "balancer/policies/retry.h"
#include "balancer/view/backend_stats.h"
#include "common/base/check.h"
#include "common/base/monotonic_time.h"
#include "common/http/http2_stream.h"
#include "common/log/limits.h"

namespace synod::balancer {

// What the balancer knows about a method. The default values describe an unknown one.
struct MethodTraits {
  MethodId id = MethodId::kOther;
  bool is_write = false;    // The call changes state, so no error may hide its execution.
  bool is_endless = false;  // The call may last indefinitely.
  // The call keeps something alive, so it must not share a connection with other kinds of calls.
  bool is_renewal = false;
  bool latency_reflects_backend = true;
  // Whether the duration measures how fast the call was served. If unset, the response shows that.
  std::optional<bool> is_timed = {};
};

class CallStateMachine {
 public:
  // Supplies the request and receives the response.
  class Listener {
   public:
    virtual ~Listener() = default;

    // Returns true if the request can be sent again and the client can accept another response.
    virtual bool CanRetry() const = 0;
    // Like CanRetry(), but for an attempt that has not failed.
    virtual bool CanMove() const { return CanRetry(); }
    // Called when a backend resets the stream during its response, as it must if it fails within a
    // message. Returns true to try another backend.
    virtual bool ContinueAfterReset() { return false; }
    // Called when an attempt has been abandoned and another will follow. The listener must restore
    // request_body() and discard any response that it is holding.
    virtual void PrepareRetry() = 0;
    // Called when part of request_body() has been sent, or the backend accepts more of it.
    virtual void OnRequestSent() {}

    // These methods deliver the response of the current attempt. The listener may call Cancel() and
    // Start() from them.
    virtual void OnResponseHeaders(HeaderList&& headers, bool end_stream) = 0;
    virtual void OnResponseData(absl::string_view bytes) = 0;
    virtual void OnResponseEnd(HeaderList&& trailers) = 0;

    // Called when the call is over. `failure` is null if the response was complete.
    virtual void OnBackendDone(const CallFailure* failure) = 0;
  };

  // `context` must outlive the call.
  CallStateMachine(CallContext* context, const MethodTraits& traits, MonotonicTime start_time)
      : context_(context), traits_(traits), start_time_(start_time) {}
  virtual ~CallStateMachine() = default;

  struct StageDeleter {
    void operator()(Stage* stage) const { is_on_heap ? delete stage : std::destroy_at(stage); }
    bool is_on_heap;
  };
  template <class S>
  using StagePointer = std::unique_ptr<S, StageDeleter>;

  // --- Setup, which must precede Start() ---------------------------------------------------------

  // Appends a stage, which lives as long as the call. One of the stages must be a RouteStage.
  template <class S, class... Args>
  S& AddStage(Args&&... args) {
    return AddStage(MakeStage<S>(std::forward<Args>(args)...));
  }
  template <class S, class... Args>
  void AddFirstStage(Args&&... args) {
    AddStage<S>(std::forward<Args>(args)...);
    std::rotate(stages_.begin(), stages_.end() - 1, stages_.end());
  }
  // The two halves of AddStage(), for a stage that an earlier one refers to.
  template <class S, class... Args>
  StagePointer<S> MakeStage(Args&&... args) {
    static_assert(alignof(S) == alignof(Stage), "the stages are packed into one buffer");
    if (used_stage_bytes_ + sizeof(S) > stage_buffer_.size())
      return {new S(std::forward<Args>(args)...), {.is_on_heap = true}};
    void* const memory = &stage_buffer_[used_stage_bytes_];
    used_stage_bytes_ += sizeof(S);
    return {new (memory) S(std::forward<Args>(args)...), {.is_on_heap = false}};
  }
  template <class S>
  S& AddStage(StagePointer<S> stage) {
    S& added = *stage;
    stages_.emplace_back(std::move(stage));
    return added;
  }
  // `listener` must outlive the attempts.
  void set_listener(Listener* listener) {
    SYNOD_CHECK(listener_ == nullptr) << "a call never changes its listener";
    listener_ = listener;
  }
  // The timeouts in `rules` count from the call's start time.
  void set_rules(const RetryRules& rules) { retry_state_ = RetryState(rules, start_time_); }

  // --- Control -----------------------------------------------------------------------------------

  // Runs the stages from the first one. May call OnBackendDone() before returning. Precondition:
  // the call is new or has been canceled.
  void Start();
  // Runs the stage at which the call waits again. Does nothing unless is_suspended().
  void Resume();
  // Asks the stages whether the call may continue as it is (Stage::During()).
  void Review();
  // Ends the current attempt or wait without notifying the listener. `reset_code` is sent to the
  // backend. CANCEL tells a node that the client is gone, and NO_ERROR that it may try again.
  void Cancel(CallResult result, uint32_t reset_code = NGHTTP2_CANCEL) {
    EndAttempt(result, reset_code);
  }
  // Ends the call without another attempt, and calls OnBackendDone().
  void Fail(const CallFailure& failure);
  // Abandons the current response and tries another backend. If none is left, the call fails with
  // `reset_code`. May call OnBackendDone() before returning.
  void AbandonResponse(uint32_t reset_code = NGHTTP2_REFUSED_STREAM);

  // Passes `event` to the stages. This method and the next only schedule work, so the caller may be
  // iterating over the calls.
  void Notify(Stage::Event event);
  // Must be called after the context's view has changed.
  void OnViewChanged();
  // Routes the call again after `delay`, and moves it if the policy picks a backend that was not
  // ready in the view `before`. Does nothing unless EnableRebalancing() has been called.
  void ScheduleRebalance(const std::shared_ptr<const View>& before, absl::Duration delay);
  void EnableRebalancing() { is_rebalanced_ = true; }

  // --- For the stages ----------------------------------------------------------------------------

  // Makes the following attempts go to another pool or shard. Precondition: there is no attempt.
  void EnterContext(CallContext& next);
  void set_route(Route&& route) { route_ = std::move(route); }
  // Keeps a call that route().backend has never received out of that backend's statistics.
  void ForgetBackend() { route_.backend = nullptr; }
  // Identifies a method of a generic backend in the statistics.
  void set_method_id(MethodId id) { traits_.id = id; }
  // The reason that the client receives if no further attempt can be made.
  void set_last_failure(std::string reason) { last_failure_ = std::move(reason); }
  const std::string& last_failure() const { return last_failure_; }

  bool CanRetry() const { return listener_->CanRetry(); }
  // These two methods consult all stages. See Stage.
  std::optional<CallFailure> FindOutage() const;
  void AdjustFailure(CallFailure& failure) const;
  // Returns the error of a call that has waited in vain. Prefers an outage to `reason`.
  CallFailure ExplainTimeout(const std::string& reason) const;

  virtual MonotonicTime Now() const = 0;
  // Reports that a limit has affected the call.
  virtual void OnLimit(Limit /*limit*/) {}
  // Returns false if a long wait would take resources from calls that can proceed.
  virtual bool HasRoomToWait() const { return true; }

  // --- State -------------------------------------------------------------------------------------

  HeaderList& request_headers() { return headers_; }
  const HeaderList& request_headers() const { return headers_; }
  virtual OutgoingBody& request_body() = 0;
  virtual const OutgoingBody& request_body() const = 0;
  // Returns the value of the metadata by which the pool's policy hashes, or an empty string.
  absl::string_view hash_key() const;

  CallContext& context() const { return *context_; }
  const MethodTraits& traits() const { return traits_; }
  MethodId method_id() const { return traits_.id; }
  bool is_write() const { return traits_.is_write; }
  RetryState& retry_state() { return retry_state_; }
  const RetryState& retry_state() const { return retry_state_; }
  MonotonicTime start_time() const { return start_time_; }
  uint64_t attempt_count() const { return attempt_count_; }
  bool is_suspended() const { return state_ == State::kSuspended; }
  bool is_open() const { return state_ == State::kOpen; }
  bool may_have_executed() const { return retry_state_.maybe_executed() || is_open(); }
  // Returns true if the client's timeout has probably expired.
  bool IsPastDeadline() const;
  // Returns 0 while a stage makes the call wait, and infinity if none has ever done so.
  absl::Duration time_since_suspension() const {
    return is_suspended() ? absl::ZeroDuration() : Now() - resume_time_;
  }

  // These methods describe the latest attempt.
  const Route& route() const { return route_; }
  MonotonicTime attempt_start_time() const { return attempt_start_time_; }
  int concurrency() const { return stats_.concurrency(); }
  bool has_connected() const { return has_connected_; }
  bool has_response_begun() const { return response_ != Response::kNone; }
  // Returns true if the pool has owners, and route().backend is no longer that of this call.
  bool HasLostOwner() const;

 protected:
  enum class State : uint8_t {
    kIdle,        // Before, between or after the attempts.
    kSuspended,   // A stage has returned Step::Wait().
    kBackingOff,  // Until a usable backend appears, or before a retry.
    kConnecting,  // An attempt waits for a stream. Only this and the next state have an attempt.
    kOpen,        // An attempt has a stream.
  };

  // Calls OnTimer() after `delay`, unless StopTimer() is called first. At most one timer runs.
  virtual void StartTimer(absl::Duration delay) = 0;
  virtual void StopTimer() = 0;
  // Requests a stream to route().backend. Calls OnConnected() or OnConnectFailed(), possibly before
  // returning.
  virtual void Connect() = 0;
  // Sends the request on that stream, or returns false if the connection accepts no new streams.
  // The subclass passes the events of the stream to the OnStream methods below.
  virtual bool SendRequest() = 0;
  // Releases the stream, or the request for one, of a call that was in `state`. No further events
  // of the attempt may be delivered. Without `reset_code`, the backend is about to end the stream.
  virtual void ReleaseStream(State state, std::optional<uint32_t> reset_code) = 0;
  // Called before context() changes to `next`.
  virtual void OnLeaveContext(CallContext& /*next*/) {}

  Listener& listener() const { return *listener_; }

  void OnTimer();
  // `max_header_bytes` is the backend's limit.
  void OnConnected(size_t max_header_bytes = SIZE_MAX);
  // `unreachable` is false if the backend is only at capacity.
  void OnConnectFailed(bool unreachable, absl::string_view reason);
  void OnStreamHeaders(HeaderList&& headers, bool end_stream);
  void OnStreamTrailers(HeaderList&& trailers);
  void OnStreamClosed(const StreamEnd& end);
  // Must be called when request_body() has grown or ended.
  void OnRequestData();
  // Must be called when response data arrives. Headers do not stop the timer, because some servers
  // send them before they start working.
  void StopLatencyTimer() { stats_.OnResponseStarted(Now()); }
  // Reports that the request has been sent and that its connection has since been without any
  // response for `silence`. If that is too long for this call, counts a failure of the backend,
  // schedules a move if the call is safe to repeat, and returns true. Does so at most once per
  // call.
  bool DetectStall(absl::Duration silence);

 private:
  enum class Response : uint8_t { kNone, kStarted, kStartedWithError, kComplete };
  enum class Stall : uint8_t { kNone, kMovePending, kHandled };

  static constexpr size_t kUsualStageCount = 8;
  static constexpr size_t kUsualStageBytes = 480;

  void Advance();  // Runs the stages from `next_stage_` on, and then Send().
  void Send();     // Starts an attempt on `route_`.
  void StartLatencyTimer();

  // Records the attempt's result. `response` holds the status, or is null if there is none.
  void RecordResult(CallResult result, const HeaderList* response);
  void EndAttempt(CallResult result, std::optional<uint32_t> reset_code);

  Verdict Judge(AttemptError& error);  // Returns the first verdict that does not accept `error`.
  // Handles the headers or trailers that carry an error. Returns true if the listener must not see
  // them.
  bool InterceptError(HeaderList& response, CallResult result);
  // Handles an attempt that has ended without a status.
  void Recover(AttemptError error);
  void CarryOut(const Verdict& verdict);

  void Wait(State state, absl::Duration delay);
  bool ViewForbidsBackend() const;
  bool ShouldMove() const;
  void MoveOrRebalance();
  void SetTimer(absl::Duration delay);
  void CancelTimer();

  Listener* listener_ = nullptr;
  CallContext* context_;
  MethodTraits traits_;
  const MonotonicTime start_time_;
  HeaderList headers_;
  RetryState retry_state_;
  // The usual stages live here, because allocating each would cost 2 % of a call.
  alignas(Stage) std::array<std::byte, kUsualStageBytes> stage_buffer_;
  size_t used_stage_bytes_ = 0;
  absl::InlinedVector<StagePointer<Stage>, kUsualStageCount> stages_;
  size_t next_stage_ = 0;  // While the call is suspended, the stage that it waits for.
  MonotonicTime resume_time_ = MonotonicTime::InfinitePast();
  uint64_t attempt_count_ = 0;
  std::string last_failure_;
  State state_ = State::kIdle;
  Stall stall_ = Stall::kNone;
  bool has_timer_ = false;
  bool is_rebalanced_ = false;                         // See EnableRebalancing().
  std::shared_ptr<const View> view_before_rebalance_;  // Set while a rebalance is scheduled.

  // The current attempt.
  Route route_;
  ActiveCall stats_;
  bool has_connected_ = false;
  MonotonicTime attempt_start_time_;
  Response response_ = Response::kNone;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_FAILOVER_CALL_STATE_MACHINE_H_
