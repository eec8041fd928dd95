#include "balancer/proxy/backend_call.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "balancer/proxy/worker.h"
#include "common/etcd/metadata.h"
#include "common/etcd/outcome.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {
namespace {

using Verdict = RetryState::Verdict;

// A stream was healthy if it lasted for kMinHealthyDuration. Without a quorum, a node may take its
// whole request timeout to fail a call, so the stream must have lasted longer than that.
constexpr absl::Duration kMinHealthyDuration = absl::Seconds(1);
constexpr absl::Duration kMinHealthyDurationWithoutQuorum = absl::Seconds(10);

// If a call should move but cannot be retried at the moment, it checks again after this delay.
constexpr absl::Duration kMoveRecheckInterval = absl::Seconds(1);

}  // namespace

BackendCall::BackendCall(Worker* worker, const ServerConnection* client,
                         const etcd::MethodInfo* method, Owner* owner)
    : Waiter(client),
      worker_(*worker),
      owner_(*owner),
      client_(client),
      method_(method),
      start_time_(worker->loop.now()),
      index_(worker->backend_calls.size()) {
  worker_.backend_calls.push_back(this);
}

BackendCall::~BackendCall() {
  Cancel(CallResult::kCancelled);
  std::vector<BackendCall*>& calls = worker_.backend_calls;
  calls[index_] = calls.back();
  calls[index_]->index_ = index_;
  calls.pop_back();
}

void BackendCall::Init(HeaderList headers, const RetryRules& rules) {
  headers_ = std::move(headers);
  retry_state_ = RetryState(rules, start_time_);
}

// The client's timer started slightly before ours, so the last 10% of the timeout count as expired.
bool BackendCall::IsPastDeadline() const {
  return worker_.loop.now() - start_time_ >= retry_state_.rules().timeout * 0.9;
}

// --- Attempts ------------------------------------------------------------------------------------

void BackendCall::Start() {
  CancelTimer();
  if (state_ == State::kAwaitingStart) last_failure_.clear();
  if (retry_state_.maybe_executed() && route_.view->cluster_uuid != worker_.view->cluster_uuid) {
    // The new cluster knows nothing of the earlier attempts, so it would execute the call again.
    return Fail({.reason = last_failure_});
  }
  StartAttempt(
      retry_state_.Pick(worker_.router, headers_.Get(":path"), worker_.loop.now(), hash_key()));
}

void BackendCall::StartAttempt(Route route) {
  route_ = std::move(route);
  response_ = Response::kNone;
  connection_ = nullptr;
  unreleased_bytes_ = 0;
  if (route_.backend == nullptr) {
    if (retry_state_.CanWait(worker_.loop.now())) return Wait();
    return FailAfterRetries(last_failure_);
  }
  // A node may restart as a member of another cluster before the control plane notices. This header
  // lets such a node reject the request.
  const std::string& uuid = route_.view->cluster_uuid;
  if (!uuid.empty()) headers_.SetOrAdd(etcd::kClusterKey, uuid);
  // Use the reference count of this worker's copy of the view (via shared_ptr's aliasing
  // constructor), so that workers do not contend for a shared counter.
  stats_ = ActiveCall({route_.view, route_.backend->stats.get()}, route_.method_class);
  StartLatencyTimer();
  attempt_start_time_ = worker_.loop.now();
  ++attempt_count_;
  state_ = State::kConnecting;
  worker_.pool.RequestStream(*route_.backend, traffic_class(), this);
}

// The timer starts only after the whole request has arrived, because the upload time depends on the
// client. Authenticate is never timed, because its duration depends on the bcrypt cost.
void BackendCall::StartLatencyTimer() {
  if (!body.ended() || response_ != Response::kNone) return;
  if (method_ != nullptr && method_->method == etcd::Method::kAuthenticate) return;
  stats_.StartLatencyTimer(worker_.loop.now());
}

void BackendCall::OnRequestBodyChanged() {
  StartLatencyTimer();
  if (is_open()) connection_->session().Resume(this);
}

void BackendCall::OnConnection(ClientConnection* connection) {
  state_ = State::kIdle;
  attempt_start_time_ = worker_.loop.now();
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
  connection_ = connection;
  if (connection->Submit(headers_, this)) {
    state_ = State::kOpen;
    return;
  }
  OnNoConnection(/*unreachable=*/false, "not accepting new streams");
}

void BackendCall::OnNoConnection(bool unreachable, absl::string_view reason) {
  state_ = State::kIdle;
  Cancel(unreachable ? CallResult::kFailed : CallResult::kCancelled);
  const FailedAttempt attempt{.kind = FailedAttempt::Kind::kUnprocessed};
  Proceed(Decide(attempt), attempt,
          absl::StrCat(unreachable ? "cannot reach backend " : "backend ",
                       route_.backend->NameAndAddress(), ": ", reason));
}

void BackendCall::Preempt() {
  ++worker_.counters.preemptions_total;
  if (worker_.options.log != nullptr) {
    worker_.options.log->Warn("backend stream limit reached; preempting a call")
        .With("backend", route_.backend->name)
        .With("client", client_ == nullptr ? std::string("balancer") : client_->host());
  }
  Fail({.reason = absl::StrCat(
            "all streams to backend ", route_.backend->NameAndAddress(),
            " are in use and this client holds the most streams, so the call was preempted")});
}

void BackendCall::Cancel(CallResult result, uint32_t reset_code) {
  CancelTimer();
  stats_.Finish(result, worker_.loop.now());
  Unregister();  // See stream_shares.h.
  const State state = std::exchange(state_, State::kIdle);
  if (state == State::kConnecting) {
    worker_.pool.CancelRequest(route_.backend->address, traffic_class(), this);
  } else if (state == State::kOpen) {
    connection_->session().Reset(this, reset_code);
    connection_->session().Detach(this);
  }
}

// --- Responses -----------------------------------------------------------------------------------

void BackendCall::OnHeaders(HeaderList&& headers, bool end_stream) {
  // Trailers-only responses and JSON gateway responses carry their error in the headers.
  const CallResult result = ClassifyResult(headers);
  if (InterceptFailure(headers, result)) return;
  const bool succeeded = result == CallResult::kCompleted;
  if (end_stream && succeeded) worker_.retry_budget.OnSuccess();
  end_stream || !succeeded ? stats_.Finish(result, worker_.loop.now())
                           : stats_.OnResponseStarted(worker_.loop.now());
  response_ = end_stream  ? Response::kComplete
              : succeeded ? Response::kStarted
                          : Response::kStartedWithError;
  owner_.OnResponseHeaders(std::move(headers), end_stream);
}

void BackendCall::OnData(absl::string_view bytes) {
  unreleased_bytes_ += bytes.size();
  owner_.OnResponseData(bytes);
}

void BackendCall::OnEnd(HeaderList&& trailers) {
  if (response_ != Response::kStartedWithError) {
    const CallResult result = ClassifyResult(trailers);
    if (InterceptFailure(trailers, result)) return;
    if (result == CallResult::kCompleted) worker_.retry_budget.OnSuccess();
    stats_.Finish(result, worker_.loop.now());
  }
  response_ = Response::kComplete;
  owner_.OnResponseEnd(std::move(trailers));
}

void BackendCall::OnHeadersTooLarge() {
  Fail(
      {.code = absl::StatusCode::kInternal,
       .reason = absl::StrCat("headers or trailers from backend ", route_.backend->NameAndAddress(),
                              " exceed ", worker_.options.max_header_bytes, " bytes")});
}

// Small amounts are not worth releasing, because HTTP/2 announces only larger increments.
void BackendCall::ReleaseResponseWindow(size_t unread_bytes) {
  if (!is_open() || unreleased_bytes_ <= unread_bytes + worker_.options.stream_buffer_bytes / 16)
    return;
  connection_->session().Release(this, unreleased_bytes_ - unread_bytes);
  unreleased_bytes_ = unread_bytes;
}

void BackendCall::OnClose(const StreamEnd& end) {
  state_ = State::kIdle;
  Cancel(ClassifyResult(end));
  if (response_ == Response::kComplete) return owner_.OnBackendDone(nullptr);
  const bool is_unprocessed = end.unprocessed && response_ == Response::kNone;
  if (!end.connection_lost && !is_unprocessed) return Fail({.reset_code = end.code});

  // A read that spans an election is slow because of the election, not because it is expensive.
  const bool may_be_cause = end.closed_by_peer && response_ == Response::kNone &&
                            route_.view->leader_ballot_round == worker_.view->leader_ballot_round;
  const FailedAttempt attempt{.kind = is_unprocessed ? FailedAttempt::Kind::kUnprocessed
                                                     : FailedAttempt::Kind::kConnectionLost,
                              .time_until_close = may_be_cause
                                                      ? worker_.loop.now() - attempt_start_time_
                                                      : absl::ZeroDuration()};
  const std::string backend = route_.backend->NameAndAddress();
  Proceed(Decide(attempt), attempt,
          end.connection_lost
              ? absl::StrCat("connection to backend ", backend, " lost: ", end.reason)
              : absl::StrCat("backend ", backend,
                             " ended the stream: ", nghttp2_http2_strerror(end.code)));
}

// --- Failures ------------------------------------------------------------------------------------

bool BackendCall::InterceptFailure(HeaderList& response, CallResult result) {
  if (result == CallResult::kCompleted) return false;
  if (std::optional<FailedAttempt> attempt = FindRetryableFailure(response, result)) {
    // Late in a call that cannot wait, the error is more useful to the client than another attempt.
    const absl::Duration now = worker_.loop.now();
    attempt->request_buffered =
        retry_state_.CanWait(now) || now - start_time_ < retry_state_.rules().timeout / 2;
    const Verdict verdict = Decide(*attempt);
    if (verdict != Verdict::kFail || (IsQuorumMissing() && owner_.CanRetry())) {
      std::string reason =
          absl::StrCat("backend ", route_.backend->NameAndAddress(),
                       " responded: ", PercentDecode(response.Get("grpc-message")));
      Cancel(result, NGHTTP2_NO_ERROR);
      Proceed(verdict, *attempt, std::move(reason));
      return true;
    }
  }
  if (std::optional<etcd::Outcome> outcome = FindOutcome(response);
      outcome && retry_state_.maybe_executed()) {
    outcome->execution = etcd::Execution::kUnknown;
    response.Set(etcd::kOutcomeKey, etcd::FormatOutcome(*outcome));
  }
  return false;
}

Verdict BackendCall::Decide(FailedAttempt attempt) {
  ResetLimitsIfStreamWasHealthy();
  attempt.request_buffered = attempt.request_buffered && owner_.CanRetry();
  return retry_state_.OnFailure(attempt, route_, worker_.retry_budget, worker_.loop.now());
}

void BackendCall::Proceed(Verdict verdict, const FailedAttempt& attempt, std::string reason) {
  if (verdict == Verdict::kFail)
    return IsQuorumMissing() ? FailAfterRetries(reason) : Fail({.reason = std::move(reason)});
  if (verdict == Verdict::kSuspectedCrash) {
    return Fail(
        {.code = absl::StatusCode::kAborted,
         .reason = absl::StrCat(
             reason, " after ",
             absl::FormatDuration(absl::Trunc(attempt.time_until_close, absl::Milliseconds(1))),
             " of work on this read; it may have caused the failure and was not retried"),
         .advice = "paginate the read"});
  }
  const bool is_transparent_retry = attempt.kind == FailedAttempt::Kind::kUnprocessed;
  ++(is_transparent_retry ? worker_.counters.replays_total : worker_.counters.retries_total);
  last_failure_ = std::move(reason);
  owner_.PrepareRetry();
  verdict == Verdict::kRetry ? Start() : Wait();
}

void BackendCall::ResetLimitsIfStreamWasHealthy() {
  if (route_.method_class != MethodClass::kStream || connection_ == nullptr) return;
  if (method_->retry_policy == etcd::RetryPolicy::kAlways) return;  // The call is finite.
  const absl::Duration now = worker_.loop.now();
  const absl::Duration min_duration =
      HasQuorum(*worker_.view) ? kMinHealthyDuration : kMinHealthyDurationWithoutQuorum;
  if (now - attempt_start_time_ >= min_duration) retry_state_.ResetLimits(now);
}

bool BackendCall::IsQuorumMissing() const {
  return retry_state_.rules().max_wait > absl::ZeroDuration() && !HasQuorum(*worker_.view);
}

void BackendCall::FailAfterRetries(const std::string& reason) {
  if (IsQuorumMissing())
    return Fail({.reason = DescribeMissingQuorum(*worker_.view), .is_missing_quorum = true});
  if (route_.error.empty()) return Fail({.reason = reason});
  Fail({.reason = reason.empty() ? route_.error
                                 : absl::StrCat(route_.error, "; previous attempt: ", reason)});
}

void BackendCall::Fail(const CallFailure& failure) {
  if (is_open()) retry_state_.OnMoved(route_, /*is_sent=*/true);
  Cancel(CallResult::kCancelled);
  owner_.OnBackendDone(&failure);
}

// --- Waiting and moving --------------------------------------------------------------------------

void BackendCall::AwaitStart() {
  state_ = State::kAwaitingStart;
  last_failure_ = "timed out waiting for a session";
  SetTimer(retry_state_.wait_deadline() - worker_.loop.now());
}

void BackendCall::Wait() {
  state_ = State::kWaiting;
  SetTimer(retry_state_.NextWait(worker_.loop.now()));
}

void BackendCall::OnViewChanged() {
  if (state_ == State::kWaiting) {
    retry_state_.OnViewChanged();
    SetTimer(absl::ZeroDuration());
  } else if (state_ >= State::kConnecting &&
             retry_state_.ShouldMove(route_, *worker_.view, is_open())) {
    SetTimer(absl::ZeroDuration());
  }
}

void BackendCall::ScheduleRebalance(const std::shared_ptr<const View>& before) {
  if (!is_rebalanced_ || !is_open() || timer_) return;
  SetTimer(worker_.options.rebalance_period * worker_.random.NextDouble());
  view_before_rebalance_ = before;
}

void BackendCall::OnTimer() {
  timer_.reset();
  if (state_ >= State::kConnecting) return MoveOrRebalance();
  state_ == State::kWaiting&& retry_state_.CanWait(worker_.loop.now())
      ? Start()
      : FailAfterRetries(last_failure_);
}

void BackendCall::MoveOrRebalance() {
  const std::shared_ptr<const View> before = std::move(view_before_rebalance_);
  std::optional<Route> target;
  if (!retry_state_.ShouldMove(route_, *worker_.view, is_open())) {
    if (before == nullptr) return;
    target = worker_.router.Pick({.path = headers_.Get(":path"), .hash_key = hash_key()},
                                 worker_.loop.now());
    const Backend* const backend = target->backend;
    if (backend == nullptr || backend->state != BackendState::kReady ||
        IsReady(*before, backend->address) || backend->address == route_.backend->address ||
        target->view->cluster_uuid != route_.view->cluster_uuid) {
      return;
    }
  }
  if (response_ == Response::kComplete) return;
  if (!owner_.CanRetry()) return SetTimer(kMoveRecheckInterval);

  ++worker_.counters.moves_total;
  last_failure_ =
      absl::StrCat("backend ", route_.backend->NameAndAddress(), " is no longer usable");
  ResetLimitsIfStreamWasHealthy();
  retry_state_.OnMoved(route_, is_open());
  Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
  owner_.PrepareRetry();
  target ? StartAttempt(*std::move(target)) : Start();
}

void BackendCall::SetTimer(absl::Duration delay) {
  CancelTimer();
  timer_ = worker_.loop.AddTimer(delay, [this] { OnTimer(); });
}

void BackendCall::CancelTimer() {
  if (!timer_) return;
  worker_.loop.CancelTimer(*std::exchange(timer_, std::nullopt));
  view_before_rebalance_ = nullptr;
}

absl::string_view BackendCall::hash_key() const {
  const std::string& name = worker_.view->hash_metadata_key;
  return name.empty() ? absl::string_view() : headers_.Get(name);
}

BackendPool::TrafficClass BackendCall::traffic_class() const {
  const bool long_lived = route_.method_class == MethodClass::kStream ||
                          route_.method_class == MethodClass::kMemberLocal;
  return long_lived ? BackendPool::TrafficClass::kLongLived : BackendPool::TrafficClass::kUnary;
}

}  // namespace synod::balancer
