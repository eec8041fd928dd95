#include "balancer/failover/call_state_machine.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"

namespace synod::balancer {
namespace {

// If a call should move but cannot be retried at the moment, it checks again after this delay.
constexpr absl::Duration kMoveRecheckInterval = absl::Seconds(1);

// A call has stalled only if it has taken this many times as long as usual.
constexpr double kStallLatencyFactor = 20;

// The client's timer started slightly before ours, so the rest of its timeout counts as expired.
constexpr double kUsableTimeoutFraction = 0.9;

}  // namespace

// --- From the stages to a stream -----------------------------------------------------------------

void CallStateMachine::Start() {
  SYNOD_CHECK(state_ == State::kIdle && !has_timer_);
  next_stage_ = 0;
  Advance();
}

void CallStateMachine::Resume() {
  if (!is_suspended()) return;
  CancelTimer();
  state_ = State::kIdle;
  resume_time_ = Now();
  Advance();
}

void CallStateMachine::Advance() {
  while (next_stage_ < stages_.size()) {
    const Step step = stages_[next_stage_]->Before(*this);
    switch (step.kind) {
      case Step::Kind::kContinue:
        ++next_stage_;
        break;
      case Step::Kind::kRestart:
        next_stage_ = 0;
        break;
      case Step::Kind::kWait:
        return Wait(State::kSuspended, step.delay);
      case Step::Kind::kFail:
        return Fail(*step.failure);
    }
  }
  Send();
}

void CallStateMachine::Send() {
  SYNOD_CHECK(state_ == State::kIdle) << "a stage has started the call";
  response_ = Response::kNone;
  has_connected_ = false;
  if (stall_ == Stall::kMovePending) stall_ = Stall::kHandled;

  if (route_.backend == nullptr) {
    if (retry_state_.CanWait(Now())) return Wait(State::kBackingOff, retry_state_.NextWait(Now()));
    return Fail(ExplainTimeout(last_failure_));
  }

  // Use the reference count of this worker's copy of the view (via shared_ptr's aliasing
  // constructor), so that workers do not contend for a shared counter.
  stats_ = ActiveCall({route_.view, route_.backend->stats.get()}, route_.load_class, traits_.id,
                      hash_key());
  StartLatencyTimer();
  attempt_start_time_ = Now();
  ++attempt_count_;
  state_ = State::kConnecting;
  Connect();
}

void CallStateMachine::OnConnected(size_t max_header_bytes) {
  SYNOD_CHECK(state_ == State::kConnecting);
  state_ = State::kIdle;
  attempt_start_time_ = Now();
  for (const auto& stage : stages_) stage->OnSend(*this);

  // Some servers would close the connection, which other clients share.
  if (headers_.wire_size() > max_header_bytes) {
    OnLimit(Limit::kHeaderSize);
    return Fail({.code = absl::StatusCode::kResourceExhausted,
                 .reason = absl::StrCat("the request's headers exceed the backend's limit of ",
                                        max_header_bytes, " bytes"),
                 .advice = "send less metadata",
                 .http_status = 431});
  }

  // The backend gets only what remains of the client's timeout.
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

  // The connection may be faster than the timer that a new view has set.
  if (route_.view != context_->view && ViewForbidsBackend())
    return OnConnectFailed(/*unreachable=*/false, "no longer usable");

  has_connected_ = true;
  if (!SendRequest()) return OnConnectFailed(/*unreachable=*/false, "not accepting new streams");
  state_ = State::kOpen;
}

void CallStateMachine::OnRequestData() {
  StartLatencyTimer();
  if (is_suspended() && stages_[next_stage_]->Observe(*this, Stage::Event::kRequestData)) Resume();
}

// The timer starts only after the whole request has arrived, because the upload time depends on the
// client.
void CallStateMachine::StartLatencyTimer() {
  if (traits_.latency_reflects_backend && response_ == Response::kNone && request_body().ended())
    stats_.StartLatencyTimer(Now());
}

void CallStateMachine::EnterContext(CallContext& next) {
  SYNOD_CHECK(state_ == State::kIdle);
  OnLeaveContext(next);
  context_ = &next;
  route_ = Route();
  route_.view = context_->view;  // The next attempt must not take this for a replaced cluster.
  retry_state_.ResetLimits(Now());
}

// --- The response --------------------------------------------------------------------------------

void CallStateMachine::OnStreamHeaders(HeaderList&& headers, bool end_stream) {
  SYNOD_CHECK(is_open());
  // Trailers-only responses and JSON gateway responses carry their error in the headers.
  const CallResult result = ClassifyResult(headers);
  const bool succeeded = result == CallResult::kCompleted;
  if (!succeeded && InterceptError(headers, result)) return;

  if (succeeded && !end_stream) {
    for (const auto& stage : stages_) stage->OnResponse(headers);
    response_ = Response::kStarted;
  } else {
    if (succeeded) context_->retry_budget.OnSuccess();
    RecordResult(result, &headers);
    response_ = end_stream ? Response::kComplete : Response::kStartedWithError;
  }
  listener_->OnResponseHeaders(std::move(headers), end_stream);
}

void CallStateMachine::OnStreamTrailers(HeaderList&& trailers) {
  SYNOD_CHECK(is_open());
  if (response_ != Response::kStartedWithError) {
    const CallResult result = ClassifyResult(trailers);
    if (result == CallResult::kCompleted) {
      context_->retry_budget.OnSuccess();
    } else if (InterceptError(trailers, result)) {
      return;
    }
    RecordResult(result, &trailers);
  }
  response_ = Response::kComplete;
  listener_->OnResponseEnd(std::move(trailers));
}

void CallStateMachine::OnStreamClosed(const StreamEnd& end) {
  state_ = State::kIdle;  // The stream is gone, so it needs no reset.
  Cancel(ClassifyResult(end));
  if (response_ == Response::kComplete) return listener_->OnBackendDone(nullptr);
  if (!end.connection_lost && response_ == Response::kStarted && listener_->ContinueAfterReset())
    return AbandonResponse(end.code);

  using enum FailedAttempt::Kind;
  const bool is_unprocessed = end.unprocessed && response_ == Response::kNone;
  const bool is_reset = !end.connection_lost && !is_unprocessed;
  const bool may_be_cause = end.closed_by_peer && response_ == Response::kNone;
  const std::string backend = route_.backend->NameAndAddress();
  Recover({.reason = end.connection_lost
                         ? absl::StrCat("connection to backend ", backend, " lost: ", end.reason)
                         : absl::StrCat("backend ", backend,
                                        " ended the stream: ", nghttp2_http2_strerror(end.code)),
           .reset_code = is_reset ? std::optional(end.code) : std::nullopt,
           .has_response_begun = response_ == Response::kStarted,
           .retryable = FailedAttempt{.kind = is_unprocessed ? kUnprocessed : kConnectionLost,
                                      .request_buffered = !is_reset,
                                      .time_until_close = may_be_cause ? Now() - attempt_start_time_
                                                                       : absl::ZeroDuration()}});
}

void CallStateMachine::RecordResult(CallResult result, const HeaderList* response) {
  if (stats_.is_finished()) return;
  std::optional<absl::StatusCode> code;
  if (response != nullptr)
    code = result == CallResult::kCompleted ? absl::StatusCode::kOk : FindStatusCode(*response);
  for (const auto& stage : stages_) result = stage->OnAttemptEnded(result, code);
  stats_.Finish(result, Now());
}

void CallStateMachine::EndAttempt(CallResult result, std::optional<uint32_t> reset_code) {
  CancelTimer();
  RecordResult(result, /*response=*/nullptr);
  const State state = std::exchange(state_, State::kIdle);
  if (state == State::kSuspended) {
    resume_time_ = Now();
    stages_[next_stage_]->Observe(*this, Stage::Event::kWaitCanceled);
  }
  ReleaseStream(state, reset_code);
}

// --- Failures ------------------------------------------------------------------------------------

Verdict CallStateMachine::Judge(AttemptError& error) {
  error.follows_possible_execution = retry_state_.maybe_executed();
  for (const auto& stage : stages_) {
    if (Verdict verdict = stage->After(*this, error); !verdict.accepts()) return verdict;
  }
  return Verdict::Accept();
}

void CallStateMachine::CarryOut(const Verdict& verdict) {
  if (verdict.kind == Verdict::Kind::kFail) return Fail(*verdict.failure);

  SYNOD_CHECK(!verdict.accepts() && state_ == State::kIdle);
  listener_->PrepareRetry();
  if (verdict.kind == Verdict::Kind::kRetry) return Start();
  Wait(State::kBackingOff, retry_state_.NextWait(Now()));
}

bool CallStateMachine::InterceptError(HeaderList& response, CallResult result) {
  AttemptError error{.response = &response,
                     .outcome = FindOutcome(response),
                     .retryable = FindRetryableFailure(response, result)};
  if (const Verdict verdict = Judge(error); !verdict.accepts()) {
    if (verdict.instruction_result) {
      EndAttempt(*verdict.instruction_result, /*reset_code=*/std::nullopt);
    } else {
      RecordResult(result, &response);
      EndAttempt(result, NGHTTP2_NO_ERROR);
    }
    CarryOut(verdict);
    return true;
  }

  // The backend described one attempt, but the client needs the outcome of the whole call.
  std::optional<rpc::Outcome>& outcome = error.outcome;
  if (outcome && (outcome->is_stored || retry_state_.maybe_executed())) {
    if (!outcome->is_stored) outcome->execution = rpc::Execution::kUnknown;
    outcome->is_stored = false;
    response.Set(rpc::kOutcomeKey, rpc::FormatOutcome(*outcome));
  }
  return false;
}

void CallStateMachine::Recover(AttemptError error) {
  // The client of a write might take a reset for a rejection.
  if (is_write()) error.reset_code.reset();
  CarryOut(Judge(error));
}

void CallStateMachine::OnConnectFailed(bool unreachable, absl::string_view reason) {
  state_ = State::kIdle;
  Cancel(unreachable ? CallResult::kFailed : CallResult::kCancelled);
  Recover({.reason = absl::StrCat(unreachable ? "cannot reach backend " : "backend ",
                                  route_.backend->NameAndAddress(), ": ", reason),
           .retryable = FailedAttempt{.kind = FailedAttempt::Kind::kUnprocessed}});
}

void CallStateMachine::AbandonResponse(uint32_t reset_code) {
  Cancel(CallResult::kCancelled);
  Recover({.reason = absl::StrCat("backend ", route_.backend->NameAndAddress(),
                                  " cannot complete the response"),
           .reset_code = reset_code,
           .retryable = FailedAttempt{.kind = FailedAttempt::Kind::kConnectionLost,
                                      .remedy = FailedAttempt::Remedy::kOtherBackend}});
}

void CallStateMachine::Review() {
  for (const auto& stage : stages_) {
    const Verdict verdict = stage->During(*this);
    if (verdict.accepts()) continue;
    if (verdict.kind != Verdict::Kind::kFail) Cancel(CallResult::kCancelled);
    return CarryOut(verdict);
  }
}

void CallStateMachine::Fail(const CallFailure& failure) {
  if (is_open()) retry_state_.OnMoved(route_, /*is_sent=*/true);
  Cancel(CallResult::kCancelled);
  listener_->OnBackendDone(&failure);
}

std::optional<CallFailure> CallStateMachine::FindOutage() const {
  for (const auto& stage : stages_) {
    if (std::optional<CallFailure> outage = stage->FindOutage(*this)) return outage;
  }
  return std::nullopt;
}

void CallStateMachine::AdjustFailure(CallFailure& failure) const {
  for (const auto& stage : stages_) stage->AdjustFailure(*this, failure);
}

CallFailure CallStateMachine::ExplainTimeout(const std::string& reason) const {
  if (std::optional<CallFailure> outage = FindOutage()) return *std::move(outage);
  if (route_.error.empty()) return {.reason = reason};
  if (reason.empty()) return {.reason = route_.error};
  return {.reason = absl::StrCat(route_.error, "; previous attempt: ", reason)};
}

bool CallStateMachine::IsPastDeadline() const {
  return Now() - start_time_ >= retry_state_.rules().timeout * kUsableTimeoutFraction;
}

// --- Waiting and moving --------------------------------------------------------------------------

void CallStateMachine::Wait(State state, absl::Duration delay) {
  SYNOD_CHECK(state_ == State::kIdle) << "a stage has started the call";
  state_ = state;
  if (delay != absl::InfiniteDuration()) SetTimer(delay);
}

void CallStateMachine::Notify(Stage::Event event) {
  for (const auto& stage : stages_) {
    if (!stage->Observe(*this, event)) continue;
    SYNOD_CHECK(is_suspended() && stage == stages_[next_stage_]) << "the stage is not waiting";
    SetTimer(absl::ZeroDuration());
  }
}

void CallStateMachine::OnViewChanged() {
  if (is_suspended()) {
    if (stages_[next_stage_]->Observe(*this, Stage::Event::kNewView))
      SetTimer(absl::ZeroDuration());
  } else if (state_ == State::kBackingOff) {
    retry_state_.OnViewChanged();
    SetTimer(absl::ZeroDuration());
  } else if (state_ >= State::kConnecting && ShouldMove()) {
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
  if (is_suspended()) return Resume();
  if (state_ >= State::kConnecting) return MoveOrRebalance();

  SYNOD_CHECK(state_ == State::kBackingOff);
  state_ = State::kIdle;
  if (retry_state_.CanWait(Now())) return Start();
  OnLimit(Limit::kRetryWait);
  Fail(ExplainTimeout(last_failure_));
}

bool CallStateMachine::DetectStall(absl::Duration silence) {
  const View& view = *context_->view;
  const bool is_unary =
      (route_.load_class == MethodClass::kRead || route_.load_class == MethodClass::kWrite) &&
      traits_.id != MethodId::kOther;
  if (!is_unary || stall_ != Stall::kNone || response_ != Response::kNone || stats_.is_finished())
    return false;
  BackendStats& stats = *route_.backend->stats;
  const MethodClassStats& class_stats = stats.ForClass(route_.load_class);
  if (silence < kStallLatencyFactor * absl::Seconds(class_stats.mean_latency_seconds.load()))
    return false;
  const auto excuses = [&](const auto& stage) { return stage->ExcusesSilence(*this, silence); };
  if (std::ranges::any_of(stages_, excuses)) return false;

  // If the method has become slow on all backends, this one is not to blame.
  if (!view.long_lived_methods[static_cast<size_t>(traits_.id)] && stats_.IsNewFailure())
    ++stats.consecutive_failures;
  const RetryRules& rules = retry_state_.rules();
  stall_ = rules.idempotent && rules.max_wait > absl::ZeroDuration() ? Stall::kMovePending
                                                                     : Stall::kHandled;
  if (stall_ == Stall::kMovePending) SetTimer(absl::ZeroDuration());
  return true;
}

bool CallStateMachine::HasLostOwner() const {
  const std::optional<Ownership>& current = context_->view->ownership;
  if (!current) return false;
  // The same replica may have won again with another key, which the call does not carry.
  const std::optional<Ownership>& earlier = route_.view->ownership;
  if (current->election_revision != (earlier ? earlier->election_revision : 0)) return true;
  const Backend* const owner = context_->router.FindOwner(hash_key());
  return owner == nullptr || owner->address != route_.backend->address;
}

// A generic call cannot move once it has been sent, so it must not be sent against a new view.
bool CallStateMachine::ViewForbidsBackend() const {
  if (!context_->view->generic) return false;
  const Backend* const backend = context_->view->Find(route_.backend->address);
  return (backend != nullptr && backend->is_drained) || HasLostOwner();
}

bool CallStateMachine::ShouldMove() const {
  return (!is_open() && ViewForbidsBackend()) ||
         retry_state_.ShouldMove(route_, *context_->view, is_open());
}

void CallStateMachine::MoveOrRebalance() {
  const std::shared_ptr<const View> before = std::move(view_before_rebalance_);
  std::optional<Route> target;
  if (stall_ != Stall::kMovePending && !ShouldMove()) {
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
  if (!listener_->CanMove()) return SetTimer(kMoveRecheckInterval);

  ++context_->counters.moves_total;
  last_failure_ =
      absl::StrCat("backend ", route_.backend->NameAndAddress(), " is no longer usable");
  Notify(Stage::Event::kMove);
  retry_state_.OnMoved(route_, is_open());
  Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
  listener_->PrepareRetry();
  if (!target) return Start();
  route_ = *std::move(target);
  Send();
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
