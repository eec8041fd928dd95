#include "balancer/failover/call_state_machine.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "common/base/escaping.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"

namespace synod::balancer {
namespace {

using Verdict = RetryState::Verdict;

// If a call should move but cannot be retried at the moment, it checks again after this delay.
constexpr absl::Duration kMoveRecheckInterval = absl::Seconds(1);

// A call has stalled only if it has taken this many times as long as usual.
constexpr double kStallLatencyFactor = 20;

}  // namespace

CallStateMachine::CallStateMachine(CallContext* context, const etcd::MethodInfo* method,
                                   Owner* owner, MonotonicTime now)
    : owner_(owner),
      context_(context),
      method_(method),
      start_time_(now),
      other_protocol_(MakePoolProtocol(this, now)) {}

void CallStateMachine::Init(HeaderList headers, const RetryRules& rules) {
  headers_ = std::move(headers);
  retry_state_ = RetryState(rules, start_time_);
}

// The client's timer started slightly before ours, so the last 10% of the timeout count as expired.
bool CallStateMachine::IsPastDeadline() const {
  return Now() - start_time_ >= retry_state_.rules().timeout * 0.9;
}

// --- Attempts ------------------------------------------------------------------------------------

void CallStateMachine::Start() {
  CancelTimer();
  if (state_ == State::kSuspended) state_ = State::kIdle;
  if (!protocol_->PrepareRouting()) return;

  Route route =
      retry_state_.Pick(context_->router, headers_.Get(":path"), Now(), hash_key(), method_id_);
  const bool is_pool_exhausted = route.backend == nullptr || retry_state_.has_tried_all_backends();
  if (is_pool_exhausted && !retry_state_.maybe_executed() && SwitchPool()) return Start();
  StartAttempt(std::move(route));
}

void CallStateMachine::StartAttempt(Route route) {
  route_ = std::move(route);
  response_ = Response::kNone;
  has_connected_ = false;
  protocol_->OnRouted();
  if (stall_ == Stall::kMovePending) stall_ = Stall::kHandled;
  if (route_.backend == nullptr) {
    if (retry_state_.CanWait(Now())) return Wait(State::kWaiting, retry_state_.NextWait(Now()));
    return FailAfterRetries(last_failure_);
  }
  if (!route_.view->generic || Admit()) Dispatch();
}

void CallStateMachine::EnterContext(CallContext& next) {
  OnLeaveContext(next);
  context_ = &next;
  route_ = Route();
  route_.view = context_->view;  // The next attempt must not take this for a replaced cluster.
  retry_state_.ResetLimits(Now());
}

void CallStateMachine::LeaveQueueForIdleBackend() {
  if (state_ != State::kQueued || !hash_key().empty()) return;
  const BackendGate::Call call = DescribeForGate();
  const Route route = context_->router.Pick(
      {.path = call.path, .method = method_id_, .timeout = call.timeout}, Now());
  if (route.backend != nullptr && route.backend->address != route_.backend->address &&
      !retry_state_.HasTried(*route.backend) &&
      route.backend->stats->gate.OutlookFor(call) == BackendGate::Outlook::kRoom)
    SetTimer(absl::ZeroDuration());
}

void CallStateMachine::Shed(const CallFailure& failure) {
  route_.backend = nullptr;  // The call is not one of the backend's.
  Fail(failure);
}

void CallStateMachine::Dispatch() {
  CancelTimer();
  protocol_->AddHeaders();

  // Use the reference count of this worker's copy of the view (via shared_ptr's aliasing
  // constructor), so that workers do not contend for a shared counter.
  stats_ = ActiveCall({route_.view, route_.backend->stats.get()}, route_.load_class, method_id_,
                      hash_key());
  StartLatencyTimer();
  attempt_start_time_ = Now();
  ++attempt_count_;
  state_ = State::kConnecting;
  Connect();
}

// The timer starts only after the whole request has arrived, because the upload time depends on the
// client.
void CallStateMachine::StartLatencyTimer() {
  if (!request_body().ended() || response_ != Response::kNone) return;
  if (!protocol_->IsTimed()) return;
  stats_.StartLatencyTimer(Now());
}

void CallStateMachine::OnConnected() {
  state_ = State::kIdle;
  attempt_start_time_ = Now();
  const absl::Duration timeout = retry_state_.rules().timeout;
  const absl::Duration elapsed = attempt_start_time_ - start_time_;
  if (timeout != absl::InfiniteDuration() && elapsed > absl::ZeroDuration()) {
    if (elapsed >= timeout) {
      return Fail({.code = absl::StatusCode::kDeadlineExceeded,
                   .reason = absl::StrCat("deadline exceeded before backend ",
                                          route_.backend->NameAndAddress(), " could be reached")});
    }
    headers_.Set("grpc-timeout", FormatGrpcTimeout(timeout - elapsed));
  }
  protocol_->OnConnected();
  has_connected_ = true;
  if (!SendRequest()) return OnConnectFailed(/*unreachable=*/false, "not accepting new streams");
  state_ = State::kOpen;
}

void CallStateMachine::OnConnectFailed(bool unreachable, absl::string_view reason) {
  state_ = State::kIdle;
  Cancel(unreachable ? CallResult::kFailed : CallResult::kCancelled);
  const FailedAttempt attempt{.kind = FailedAttempt::Kind::kUnprocessed};
  Proceed(Decide(attempt), attempt,
          absl::StrCat(unreachable ? "cannot reach backend " : "backend ",
                       route_.backend->NameAndAddress(), ": ", reason));
}

void CallStateMachine::FinishAttempt(CallResult result, const HeaderList* response) {
  if (stats_.is_finished()) return;
  std::optional<absl::StatusCode> code;
  if (response != nullptr)
    code = result == CallResult::kCompleted ? absl::StatusCode::kOk : FindStatusCode(*response);
  stats_.Finish(OnAttemptEnded(result, code), Now());
}

void CallStateMachine::Discard(CallResult result, const HeaderList& response, uint32_t reset_code) {
  FinishAttempt(result, &response);
  Cancel(result, reset_code);
}

void CallStateMachine::Cancel(CallResult result, uint32_t reset_code) {
  CancelTimer();
  FinishAttempt(result, /*response=*/nullptr);
  ReleaseStream(std::exchange(state_, State::kIdle), reset_code);
}

// --- Responses -----------------------------------------------------------------------------------

void CallStateMachine::OnStreamHeaders(HeaderList&& headers, bool end_stream) {
  // Trailers-only responses and JSON gateway responses carry their error in the headers.
  const CallResult result = ClassifyResult(headers);
  if (InterceptFailure(headers, result)) return;
  const bool succeeded = result == CallResult::kCompleted;
  if (succeeded && !end_stream) protocol_->OnResponseBegun(headers);
  if (end_stream && succeeded) context_->retry_budget.OnSuccess();
  if (end_stream || !succeeded) FinishAttempt(result, &headers);
  response_ = end_stream  ? Response::kComplete
              : succeeded ? Response::kStarted
                          : Response::kStartedWithError;
  owner_->OnResponseHeaders(std::move(headers), end_stream);
}

void CallStateMachine::OnStreamTrailers(HeaderList&& trailers) {
  if (response_ != Response::kStartedWithError) {
    const CallResult result = ClassifyResult(trailers);
    if (InterceptFailure(trailers, result)) return;
    if (result == CallResult::kCompleted) context_->retry_budget.OnSuccess();
    FinishAttempt(result, &trailers);
  }
  response_ = Response::kComplete;
  owner_->OnResponseEnd(std::move(trailers));
}

void CallStateMachine::OnStreamClosed(const StreamEnd& end) {
  state_ = State::kIdle;
  Cancel(ClassifyResult(end));
  if (response_ == Response::kComplete) return owner_->OnBackendDone(nullptr);
  const bool is_unprocessed = end.unprocessed && response_ == Response::kNone;
  if (!end.connection_lost && response_ == Response::kStarted && owner_->ContinueAfterReset())
    return AbandonResponse(end.code);

  const bool may_be_cause = end.closed_by_peer && response_ == Response::kNone;
  FailedAttempt attempt{
      .kind =
          is_unprocessed ? FailedAttempt::Kind::kUnprocessed : FailedAttempt::Kind::kConnectionLost,
      .request_buffered = end.connection_lost || is_unprocessed,
      .time_until_close = may_be_cause ? Now() - attempt_start_time_ : absl::ZeroDuration()};
  protocol_->OnStreamClosed(attempt, response_ == Response::kStarted);
  const Verdict verdict = Decide(attempt);
  // Pass a reset on, except to a write, whose client might take it for a rejection.
  if (!attempt.request_buffered && !is_write()) return Fail({.reset_code = end.code});
  const std::string backend = route_.backend->NameAndAddress();
  Proceed(verdict, attempt,
          end.connection_lost
              ? absl::StrCat("connection to backend ", backend, " lost: ", end.reason)
              : absl::StrCat("backend ", backend,
                             " ended the stream: ", nghttp2_http2_strerror(end.code)));
}

// --- Failures ------------------------------------------------------------------------------------

void CallStateMachine::AbandonResponse(uint32_t reset_code) {
  Cancel(CallResult::kCancelled);
  const FailedAttempt attempt{.kind = FailedAttempt::Kind::kConnectionLost,
                              .remedy = FailedAttempt::Remedy::kOtherBackend};
  const Verdict verdict = Decide(attempt);
  if (verdict == Verdict::kFail && !is_write()) return Fail({.reset_code = reset_code});
  Proceed(
      verdict, attempt,
      absl::StrCat("backend ", route_.backend->NameAndAddress(), " cannot complete the response"));
}

bool CallStateMachine::InterceptFailure(HeaderList& response, CallResult result) {
  const bool may_have_written = retry_state_.maybe_executed() && is_write();
  if (result == CallResult::kCompleted && !may_have_written) return false;
  const absl::StatusCode code = FindStatusCode(response).value_or(absl::StatusCode::kOk);
  if (result == CallResult::kCompleted && code == absl::StatusCode::kOk) return false;
  std::optional<rpc::Outcome> outcome = FindOutcome(response);
  if (protocol_->InterceptInstruction(response, outcome)) return true;

  if (const std::optional<FailedAttempt> attempt = FindRetryableFailure(response, result)) {
    const Verdict verdict = Decide(*attempt);
    // Report an outage of the pool instead of the backend's error, because it is the better
    // explanation. An internal error has another cause, so it is passed on.
    const bool is_internal = attempt->remedy == FailedAttempt::Remedy::kOtherBackend;
    const bool blames_pool = !is_internal && protocol_->AwaitsRecovery() && owner_->CanRetry();
    if (verdict != Verdict::kFail || blames_pool) {
      std::string reason =
          absl::StrCat("backend ", route_.backend->NameAndAddress(),
                       " responded: ", PercentDecode(response.Get("grpc-message")));
      Discard(result, response, NGHTTP2_NO_ERROR);
      Proceed(verdict, *attempt, std::move(reason));
      return true;
    }
  }
  if (may_have_written && protocol_->InterceptMisleadingError(response, result, outcome))
    return true;

  // The backend described one attempt, but the client needs the outcome of the whole call.
  if (outcome && (outcome->is_stored || retry_state_.maybe_executed())) {
    if (!outcome->is_stored) outcome->execution = rpc::Execution::kUnknown;
    outcome->is_stored = false;
    response.Set(rpc::kOutcomeKey, rpc::FormatOutcome(*outcome));
  }
  return false;
}

Verdict CallStateMachine::Decide(FailedAttempt attempt) {
  protocol_->CreditProgress();
  attempt.request_buffered = attempt.request_buffered && owner_->CanRetry();
  const bool was_throttled = retry_state_.was_throttled();
  const Verdict verdict = retry_state_.OnFailure(attempt, route_, context_->retry_budget, Now());
  if (retry_state_.was_throttled() != was_throttled) OnLimit(Limit::kRetryBudget);
  return verdict;
}

void CallStateMachine::Proceed(Verdict verdict, const FailedAttempt& attempt, std::string reason) {
  if (verdict == Verdict::kFail)
    return protocol_->AwaitsRecovery() ? FailAfterRetries(reason)
                                       : Fail({.reason = std::move(reason)});
  if (verdict == Verdict::kSuspectedCrash) {
    OnLimit(Limit::kSuspectedCrash);
    return Fail(
        {.code = absl::StatusCode::kAborted,
         .reason = absl::StrCat(
             reason, " after ",
             absl::FormatDuration(absl::Trunc(attempt.time_until_close, absl::Milliseconds(1))),
             " of work on this read; it may have caused the failure and was not retried"),
         .advice = "paginate the read"});
  }
  const bool is_transparent_retry = attempt.kind == FailedAttempt::Kind::kUnprocessed;
  ++(is_transparent_retry ? context_->counters.replays_total : context_->counters.retries_total);
  last_failure_ = std::move(reason);
  owner_->PrepareRetry();
  if (verdict == Verdict::kRetry) return Start();
  Wait(State::kWaiting, retry_state_.NextWait(Now()));
}

void CallStateMachine::FailAfterRetries(const std::string& reason) {
  if (const auto outage = protocol_->ExplainOutage()) return Fail(*outage);
  if (route_.error.empty()) return Fail({.reason = reason});
  Fail({.reason = reason.empty() ? route_.error
                                 : absl::StrCat(route_.error, "; previous attempt: ", reason)});
}

void CallStateMachine::Fail(const CallFailure& failure) {
  if (is_open()) retry_state_.OnMoved(route_, /*is_sent=*/true);
  Cancel(CallResult::kCancelled);
  owner_->OnBackendDone(&failure);
}

// --- Waiting and moving --------------------------------------------------------------------------

void CallStateMachine::Wait(State state, absl::Duration delay) {
  state_ = state;
  SetTimer(delay);
}

void CallStateMachine::OnViewChanged() {
  if (state_ == State::kWaiting || (is_suspended() && protocol_->is_waiting_for_view())) {
    retry_state_.OnViewChanged();
    SetTimer(absl::ZeroDuration());
  } else if (state_ == State::kQueued) {
    const Backend* const backend = context_->view->Find(route_.backend->address);
    if (backend == nullptr || backend->state != route_.backend->state)
      SetTimer(absl::ZeroDuration());
  } else if (state_ >= State::kConnecting &&
             retry_state_.ShouldMove(route_, *context_->view, is_open())) {
    SetTimer(absl::ZeroDuration());
  }
}

void CallStateMachine::ScheduleRebalance(const std::shared_ptr<const View>& before,
                                         absl::Duration delay) {
  if (!is_rebalanced_ || !is_open() || has_timer_) return;
  SetTimer(delay);
  view_before_rebalance_ = before;
}

void CallStateMachine::OnTimer() {
  has_timer_ = false;
  if (state_ >= State::kConnecting) return MoveOrRebalance();
  if (state_ == State::kQueued) {
    Cancel(CallResult::kCancelled);
    return Start();
  }
  if (is_suspended()) return protocol_->OnWaitEnded();
  if (retry_state_.CanWait(Now())) return Start();
  OnLimit(Limit::kRetryWait);
  FailAfterRetries(last_failure_);
}

bool CallStateMachine::DetectStall(absl::Duration silence) {
  const View& view = *context_->view;
  const bool is_unary =
      (route_.load_class == MethodClass::kRead || route_.load_class == MethodClass::kWrite) &&
      method_id_ != MethodId::kOther;
  if (!is_unary || stall_ != Stall::kNone || response_ != Response::kNone || stats_.is_finished())
    return false;
  BackendStats& stats = *route_.backend->stats;
  const MethodClassStats& class_stats = stats.ForClass(route_.load_class);
  if (silence < kStallLatencyFactor * absl::Seconds(class_stats.mean_latency_seconds.load()))
    return false;
  if (protocol_->HasReasonToBeSlow(silence)) return false;

  // If the method has become slow on all backends, this one is not to blame.
  if (!view.long_lived_methods[static_cast<size_t>(method_id_)] && stats_.IsNewFailure())
    ++stats.consecutive_failures;
  const RetryRules& rules = retry_state_.rules();
  stall_ = rules.idempotent && rules.max_wait > absl::ZeroDuration() ? Stall::kMovePending
                                                                     : Stall::kHandled;
  if (stall_ == Stall::kMovePending) SetTimer(absl::ZeroDuration());
  return true;
}

void CallStateMachine::MoveOrRebalance() {
  const std::shared_ptr<const View> before = std::move(view_before_rebalance_);
  std::optional<Route> target;
  if (stall_ != Stall::kMovePending &&
      !retry_state_.ShouldMove(route_, *context_->view, is_open())) {
    if (before == nullptr) return;
    target = context_->router.Pick({.path = headers_.Get(":path"), .hash_key = hash_key()}, Now());
    const Backend* const backend = target->backend;
    if (backend == nullptr || backend->state != BackendState::kReady ||
        IsReady(*before, backend->address) || backend->address == route_.backend->address ||
        target->view->cluster_uuid != route_.view->cluster_uuid) {
      return;
    }
  }
  if (response_ == Response::kComplete) return;
  if (!owner_->CanMove()) return SetTimer(kMoveRecheckInterval);

  ++context_->counters.moves_total;
  last_failure_ =
      absl::StrCat("backend ", route_.backend->NameAndAddress(), " is no longer usable");
  protocol_->CreditProgress();
  retry_state_.OnMoved(route_, is_open());
  Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
  owner_->PrepareRetry();
  if (target) return StartAttempt(*std::move(target));
  Start();
}

void CallStateMachine::SetTimer(absl::Duration delay) {
  CancelTimer();
  has_timer_ = true;
  StartTimer(delay);
}

void CallStateMachine::CancelTimer() {
  if (!std::exchange(has_timer_, false)) return;
  StopTimer();
  view_before_rebalance_ = nullptr;
}

absl::string_view CallStateMachine::hash_key() const {
  const std::string& name = context_->view->hash_metadata_key;
  return name.empty() ? absl::string_view() : headers_.Get(name);
}

}  // namespace synod::balancer
