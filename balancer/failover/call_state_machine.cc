#include "balancer/failover/call_state_machine.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "balancer/failover/resumable_stream.h"
#include "common/base/check.h"
#include "common/base/escaping.h"
#include "common/etcd/continuation.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/outcome.h"
#include "etcd/kv.pb.h"

namespace synod::balancer {
namespace {

using Verdict = RetryState::Verdict;

// A stream was healthy if it lasted for kMinHealthyDuration. Without a quorum, a node may take its
// whole request timeout to fail a call, so the stream must have lasted longer than that.
constexpr absl::Duration kMinHealthyDuration = absl::Seconds(1);
constexpr absl::Duration kMinHealthyDurationWithoutQuorum = absl::Seconds(10);

// If a call should move but cannot be retried at the moment, it checks again after this delay.
constexpr absl::Duration kMoveRecheckInterval = absl::Seconds(1);

// Each replay of a response starts at its first byte, so a client must not cause too many.
constexpr uint64_t kMaxReplays = 32;

// A client that requires a leader wants to learn of an outage. Like etcd, the balancer tolerates
// three election timeouts without a leader.
constexpr absl::Duration kMaxWaitIfLeaderRequired = absl::Seconds(3);

// A call has stalled only if it has taken this many times as long as usual.
constexpr double kStallLatencyFactor = 20;

// Calls that diagnose the cluster or save its data must not wait for the cluster to recover.
bool WaitsForRecovery(const etcd::MethodInfo& info) {
  if (info.method == etcd::Method::kHealthCheck) return false;
  return info.kind == etcd::MethodKind::kRead || info.kind == etcd::MethodKind::kWrite ||
         info.retry_policy == etcd::RetryPolicy::kWithSession ||
         info.method == etcd::Method::kRangeStream || ResumableStream::Supports(info.method);
}

// Only a read whose work grows with the stored data is suspected of crashing a node. Other calls
// are slow because they wait, as Authenticate does for bcrypt.
bool MayCrashBackend(etcd::Method method) {
  using enum etcd::Method;
  return method == kRange || method == kRangeStream || method == kHash || method == kHashKv ||
         method == kLeaseTimeToLive || method == kLeaseLeases || method == kLeader ||
         method == kUsage;
}

bool IsSingleKeyRead(const etcd::MethodInfo* method, const OutgoingBody& body) {
  constexpr size_t kMaxRequestBytes = 4 << 10;
  if (method == nullptr || method->method != etcd::Method::kRange || !body.can_rewind() ||
      body.buffered_bytes() > kMaxRequestBytes) {
    return false;
  }
  OutgoingBody copy = body;
  copy.Rewind();
  etcdserverpb::RangeRequest request;
  return request.ParseFromString(
             std::string(absl::ClippedSubstr(copy.unsent_bytes(), kGrpcPrefixBytes))) &&
         request.range_end().empty();
}

// Returns true if these headers, which start a response body, show that the node has accepted the
// credentials. A node rejects those of a gRPC call with a trailers-only response.
bool ProvesAdmission(const HeaderList& headers) {
  return IsGrpcContentType(headers.Get("content-type")) || !headers.Get(kOriginKey).empty();
}

}  // namespace

absl::string_view FindClientMetadata(const HeaderList& headers, absl::string_view name) {
  const absl::string_view value = headers.Get(name);
  if (value.data() != nullptr || !etcd::IsGatewayPath(headers.Get(":path"))) return value;
  return headers.Get(absl::StrCat("grpc-metadata-", name));
}

bool HasRequestId(const HeaderList& headers) {
  return FindClientMetadata(headers, etcd::kRequestIdKey).data() != nullptr;
}

bool RequiresLeader(const HeaderList& headers) {
  return headers.Get(etcd::kHasLeaderKey) == "true";
}

bool IsClusterWide(etcd::Method method) {
  return (method >= etcd::Method::kAddShard && method <= etcd::Method::kListShards) ||
         etcd::IsStoreMethod(method);
}

RetryRules ChooseRetryRules(const etcd::MethodInfo* method, const HeaderList& headers,
                            absl::Duration max_wait) {
  if (RequiresLeader(headers)) max_wait = std::min(max_wait, kMaxWaitIfLeaderRequired);
  return {
      .idempotent = etcd::IsIdempotent(method, HasRequestId(headers)),
      .may_crash_backend = method != nullptr && MayCrashBackend(method->method),
      .max_wait = method != nullptr && WaitsForRecovery(*method) ? max_wait : absl::ZeroDuration(),
      .timeout = ParseGrpcTimeout(headers.Get("grpc-timeout")).value_or(absl::InfiniteDuration())};
}

void CallStateMachine::Init(HeaderList headers, const RetryRules& rules) {
  headers_ = std::move(headers);
  retry_state_ = RetryState(rules, start_time_);
}

void CallStateMachine::ContinueFrom(const CallStateMachine& original) {
  client_start_time_ = original.client_start_time_;
  was_admitted_ = original.was_admitted_;
}

// The client's timer started slightly before ours, so the last 10% of the timeout count as expired.
bool CallStateMachine::IsPastDeadline() const {
  return Now() - start_time_ >= retry_state_.rules().timeout * 0.9;
}

bool CallStateMachine::is_write() const {
  if (method_ == nullptr || method_->retry_policy == etcd::RetryPolicy::kAlways) return false;
  return method_->kind == etcd::MethodKind::kWrite ||
         method_->retry_policy == etcd::RetryPolicy::kWithSession;
}

// --- Attempts ------------------------------------------------------------------------------------

void CallStateMachine::Start() {
  CancelTimer();
  if (retry_state_.maybe_executed() && route_.view->cluster_uuid != context_->view->cluster_uuid) {
    // Fail if the cluster has been replaced. The new cluster has no record of the earlier attempts,
    // so it would execute the call again.
    return Fail({.reason = last_failure_});
  }
  if (shard_selector_ != nullptr && !IsBoundToShard()) {
    if (!shard_selector_->SelectShard()) return;
    if (needs_slot_) {
      needs_slot_ = false;
      return StartInSession();
    }
  }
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
  if (stall_ == Stall::kMovePending) stall_ = Stall::kHandled;
  if (route_.backend == nullptr) {
    if (retry_state_.CanWait(Now())) return Wait(State::kWaiting, retry_state_.NextWait(Now()));
    return FailAfterRetries(last_failure_);
  }
  if (!route_.view->generic || Admit()) Dispatch();
}

void CallStateMachine::AwaitAdmission(absl::Duration timeout) {
  admission_deadline_ = Now() + timeout;
  Wait(State::kQueued, timeout);
}

void CallStateMachine::LeaveQueueForIdleBackend() {
  const auto has_room = [this](const Backend& backend) {
    return backend.state == BackendState::kReady && backend.weight != 0u &&
           !backend.avoided_methods[static_cast<size_t>(method_id_)] &&
           !retry_state_.HasTried(backend) && backend.address != route_.backend->address &&
           backend.stats->gate.backlog() == 0;
  };
  if (state_ == State::kQueued && hash_key().empty() &&
      std::ranges::any_of(context_->view->backends, has_room))
    SetTimer(absl::ZeroDuration());
}

void CallStateMachine::Shed(const CallFailure& failure) {
  route_.backend = nullptr;  // The call is not one of the backend's.
  Fail(failure);
}

void CallStateMachine::Dispatch() {
  CancelTimer();
  // A node may restart as a member of another cluster before the control plane notices. This header
  // lets such a node reject the request.
  const std::string& uuid = route_.view->cluster_uuid;
  if (!uuid.empty()) headers_.SetOrAdd(etcd::kClusterKey, uuid);
  if (context_->shard_map() != nullptr) GetOrCreateShardSelector().AddHeaders(headers_);
  if (slot_) {
    // Give each attempt of a Lock or Campaign call a new sequence number. Every attempt must be
    // executed, because its node has to wait.
    if (attempt_count_ > 0 && method_->retry_policy == etcd::RetryPolicy::kWithSession)
      slot_->Supersede();
    headers_.SetOrAdd(etcd::kSessionKey, etcd::FormatSessionWrite(slot_->Id()),
                      /*never_index=*/true);
  }
  // Use the reference count of this worker's copy of the view (via shared_ptr's aliasing
  // constructor), so that workers do not contend for a shared counter.
  stats_ = ActiveCall({route_.view, route_.backend->stats.get()}, route_.load_class, method_id_);
  StartLatencyTimer();
  attempt_start_time_ = Now();
  ++attempt_count_;
  state_ = State::kConnecting;
  Connect();
}

// The timer starts only after the whole request has arrived, because the upload time depends on the
// client. Authenticate is never timed, because its duration depends on the bcrypt cost.
void CallStateMachine::StartLatencyTimer() {
  if (!body.ended() || response_ != Response::kNone) return;
  if (method_ != nullptr &&
      (method_->method == etcd::Method::kAuthenticate || IsClusterWide(method_->method)))
    return;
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
  if (attempt_count_ > 1 || was_admitted_) VouchForContinuation();
  has_connected_ = true;
  if (!SendRequest()) return OnConnectFailed(/*unreachable=*/false, "not accepting new streams");
  state_ = State::kOpen;
}

void CallStateMachine::VouchForContinuation() {
  const std::string& voucher = route_.view->voucher;
  const bool has_certificate = headers_.Has(etcd::kForwardedKey);
  if (method_ == nullptr || (voucher.empty() && !has_certificate)) return;
  if (has_certificate && headers_.Get(etcd::kContinuationKey).empty()) {
    headers_.RemoveIf([](absl::string_view name) { return name == etcd::kForwardedKey; });
    headers_.Add(etcd::kForwardedKey, etcd::kForwardedContinuation);
  }
  if (headers_.Get(etcd::kVoucherKey) != voucher)
    headers_.SetOrAdd(etcd::kVoucherKey, voucher, /*never_index=*/true);
  headers_.SetOrAdd(etcd::kContinuationKey,
                    etcd::FormatContinuation({Now() - client_start_time_, was_admitted_}),
                    /*never_index=*/true);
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

// --- Sessions ------------------------------------------------------------------------------------

// Skips the session if the call is never retried or is safe to retry without one. A write with the
// client's own request ID is already deduplicated, even across balancers.
void CallStateMachine::StartInSession() {
  using enum etcd::RetryPolicy;
  if (retry_state_.rules().max_wait == absl::ZeroDuration() || method_->retry_policy == kAlways ||
      method_->retry_policy == kNever || HasRequestId(headers_)) {
    return Start();
  }
  state_ = State::kAwaitingSession;
  owner_->RequestSessionSlot();
  if (state_ == State::kAwaitingSession) SetTimer(retry_state_.wait_deadline() - Now());
}

void CallStateMachine::OnSessionSlot(std::optional<SessionPool::Slot> slot) {
  retry_state_.set_idempotent(slot.has_value());
  if (slot) {
    slot_.emplace(*std::move(slot));
  } else {
    ++context_->counters.unprotected_writes_total;
  }
  Start();
}

void CallStateMachine::RenewSession() {
  slot_->MarkExpired();
  slot_.reset();
  owner_->OnSessionExpired();
  Cancel(CallResult::kClientError);
  if (!owner_->CanRetry() || !retry_state_.OnSessionExpired()) {
    return Fail({.reason = "the cluster has evicted the session of this write"});
  }
  headers_.RemoveIf([](absl::string_view name) { return name == etcd::kSessionKey; });
  owner_->PrepareRetry();
  StartInSession();
}

// --- Responses -----------------------------------------------------------------------------------

void CallStateMachine::OnHeaders(HeaderList&& headers, bool end_stream) {
  // Trailers-only responses and JSON gateway responses carry their error in the headers.
  const CallResult result = ClassifyResult(headers);
  if (InterceptFailure(headers, result)) return;
  const bool succeeded = result == CallResult::kCompleted;
  if (succeeded && !end_stream && ProvesAdmission(headers)) was_admitted_ = true;
  if (end_stream && succeeded) context_->retry_budget.OnSuccess();
  if (end_stream || !succeeded) FinishAttempt(result, &headers);
  response_ = end_stream  ? Response::kComplete
              : succeeded ? Response::kStarted
                          : Response::kStartedWithError;
  owner_->OnResponseHeaders(std::move(headers), end_stream);
}

void CallStateMachine::OnEnd(HeaderList&& trailers) {
  if (response_ != Response::kStartedWithError) {
    const CallResult result = ClassifyResult(trailers);
    if (InterceptFailure(trailers, result)) return;
    if (result == CallResult::kCompleted) context_->retry_budget.OnSuccess();
    FinishAttempt(result, &trailers);
  }
  response_ = Response::kComplete;
  owner_->OnResponseEnd(std::move(trailers));
}

void CallStateMachine::OnClose(const StreamEnd& end) {
  state_ = State::kIdle;
  Cancel(ClassifyResult(end));
  if (response_ == Response::kComplete) return owner_->OnBackendDone(nullptr);
  const bool is_unprocessed = end.unprocessed && response_ == Response::kNone;
  if (!end.connection_lost && response_ == Response::kStarted && owner_->ContinueAfterReset())
    return AbandonResponse(end.code);
  // Count a replay that has started as progress, which resets the retry limits. A replay delivers
  // nothing new while its client is paused, and the pause may outlast several nodes.
  has_advanced_ |= response_ == Response::kStarted && !headers_.Get(kOriginKey).empty();
  // A client may take a reset for a rejection, so a write fails with UNAVAILABLE instead.
  if (!end.connection_lost && !is_unprocessed && !is_write()) {
    retry_state_.OnMoved(route_, /*is_sent=*/true);
    return Fail({.reset_code = end.code});
  }

  // Suspect the call of crashing the node only if the leader has not changed. A read that spans an
  // election is slow because of the election, not because it is expensive.
  const bool may_be_cause = end.closed_by_peer && response_ == Response::kNone &&
                            route_.view->leader_ballot_round == context_->view->leader_ballot_round;
  const FailedAttempt attempt{
      .kind =
          is_unprocessed ? FailedAttempt::Kind::kUnprocessed : FailedAttempt::Kind::kConnectionLost,
      .request_buffered = end.connection_lost || is_unprocessed,
      .time_until_close = may_be_cause ? Now() - attempt_start_time_ : absl::ZeroDuration()};
  const std::string backend = route_.backend->NameAndAddress();
  Proceed(Decide(attempt), attempt,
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
  const auto redirect = etcd::ParseShardRedirect(response.Get(etcd::kRedirectKey));
  if (redirect && outcome && method_ != nullptr) {
    OnRedirect(*redirect, *outcome);
    return true;
  }
  if (slot_ && outcome && outcome->reason == rpc::Reason::kNoSession) {
    RenewSession();
    return true;
  }
  if (std::optional<FailedAttempt> attempt = FindRetryableFailure(response, result)) {
    if (has_advanced_) ResetLimitsIfStreamWasHealthy();
    // Rule out a retry if the call cannot wait and has used half of its timeout. By then, the error
    // is more useful to the client than another attempt.
    const MonotonicTime now = Now();
    attempt->request_buffered =
        retry_state_.CanWait(now) || now - start_time_ < retry_state_.rules().timeout / 2;
    const Verdict verdict = Decide(*attempt);
    // Report a missing quorum instead of the node's error, because it is the better explanation. An
    // internal error has another cause, so it is passed on.
    const bool is_internal = attempt->remedy == FailedAttempt::Remedy::kOtherBackend;
    const bool blames_quorum = !is_internal && IsQuorumMissing() && owner_->CanRetry();
    if (verdict != Verdict::kFail || blames_quorum) {
      std::string reason =
          absl::StrCat("backend ", route_.backend->NameAndAddress(),
                       " responded: ", PercentDecode(response.Get("grpc-message")));
      Discard(result, response, NGHTTP2_NO_ERROR);
      Proceed(verdict, *attempt, std::move(reason));
      return true;
    }
  }
  if (may_have_written && !CoversEarlierAttempts(response, outcome.value_or(rpc::Outcome()))) {
    Discard(result, response);
    // The backend's message is omitted, because some clients search for it to recognize an error.
    Fail({.reason = absl::StrCat("backend ", route_.backend->NameAndAddress(),
                                 " rejected a retry with status code ", static_cast<int>(code),
                                 "; previous attempt: ", last_failure_)});
    return true;
  }
  // The node described one attempt, but the client needs the outcome of the whole call.
  if (outcome && (outcome->is_stored || retry_state_.maybe_executed())) {
    if (!outcome->is_stored) outcome->execution = rpc::Execution::kUnknown;
    outcome->is_stored = false;
    response.Set(rpc::kOutcomeKey, rpc::FormatOutcome(*outcome));
  }
  return false;
}

bool CallStateMachine::CoversEarlierAttempts(const HeaderList& response,
                                             const rpc::Outcome& outcome) const {
  // Each attempt of a Lock or Campaign call has a stored result of its own.
  if (outcome.is_stored) return method_->retry_policy == etcd::RetryPolicy::kWithRequestId;
  const auto code = ParseGrpcStatus(response.Get("grpc-status"));
  // A node uses UNKNOWN for a failure that follows the write, such as the expiry of a lock's lease.
  if (code == absl::StatusCode::kUnknown) return outcome.execution == rpc::Execution::kUnknown;
  return code == absl::StatusCode::kUnavailable;
}

Verdict CallStateMachine::Decide(FailedAttempt attempt) {
  ResetLimitsIfStreamWasHealthy();
  attempt.request_buffered = attempt.request_buffered && owner_->CanRetry();
  const bool was_throttled = retry_state_.was_throttled();
  const Verdict verdict = retry_state_.OnFailure(attempt, route_, context_->retry_budget, Now());
  if (retry_state_.was_throttled() != was_throttled) OnLimit(Limit::kRetryBudget);
  return verdict;
}

void CallStateMachine::Proceed(Verdict verdict, const FailedAttempt& attempt, std::string reason) {
  if (verdict == Verdict::kFail)
    return IsQuorumMissing() ? FailAfterRetries(reason) : Fail({.reason = std::move(reason)});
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

void CallStateMachine::ResetLimitsIfStreamWasHealthy() {
  if (has_advanced_ && attempt_count_ < kMaxReplays) retry_state_.ResetLimits(Now());
  has_advanced_ = false;
  if (route_.method_class != MethodClass::kStream || !has_connected_) return;
  if (method_->retry_policy == etcd::RetryPolicy::kAlways) return;  // The call is finite.
  const MonotonicTime now = Now();
  const absl::Duration min_duration =
      HasQuorum(*context_->view) ? kMinHealthyDuration : kMinHealthyDurationWithoutQuorum;
  if (now - attempt_start_time_ >= min_duration) retry_state_.ResetLimits(now);
}

bool CallStateMachine::IsQuorumMissing() const {
  return retry_state_.rules().max_wait > absl::ZeroDuration() && !HasQuorum(*context_->view);
}

void CallStateMachine::FailAfterRetries(const std::string& reason) {
  if (context_->view->backends.empty() && !context_->view->shard_map_error.empty())
    return Fail({.reason = context_->view->shard_map_error});
  if (IsQuorumMissing())
    return Fail({.reason = DescribeMissingQuorum(*context_->view), .is_missing_quorum = true});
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
  if (state_ == State::kWaiting || state_ == State::kAwaitingShard) {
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
    if (hash_key().empty() && Now() >= admission_deadline_)
      retry_state_.Avoid(*route_.backend);  // Another one may be faster.
    return Start();
  }
  if (state_ == State::kAwaitingKey || state_ == State::kAwaitingShard)
    return shard_selector_->OnWaitEnded();
  if (state_ != State::kAwaitingSession && retry_state_.CanWait(Now())) return Start();
  OnLimit(Limit::kRetryWait);
  FailAfterRetries(state_ == State::kAwaitingSession ? "timed out waiting for a session"
                                                     : last_failure_);
}

bool CallStateMachine::HasReasonToBeSlow() {
  using enum etcd::Method;
  const etcd::Method method = method_->method;
  if (method == kAuthenticate || method == kCompact || IsClusterWide(method)) return true;
  if (context_->view->ConfirmedLeader() == nullptr || !HasQuorum(*context_->view)) return true;
  return context_->shard_map() != nullptr && GetOrCreateShardSelector().MayAwaitOtherShard();
}

bool CallStateMachine::DetectStall(absl::Duration silence) {
  const View& view = *context_->view;
  const bool is_unary =
      (route_.load_class == MethodClass::kRead || route_.load_class == MethodClass::kWrite) &&
      method_id_ != MethodId::kOther;
  if (!is_unary || stall_ != Stall::kNone || response_ != Response::kNone) return false;
  if (method_ != nullptr && HasReasonToBeSlow()) return false;
  BackendStats& stats = *route_.backend->stats;
  const MethodClassStats& class_stats = stats.ForClass(route_.load_class);
  if (silence < kStallLatencyFactor * absl::Seconds(class_stats.mean_latency_seconds.load()))
    return false;
  // A node that completes such calls on other connections is only slowing down an expensive client.
  const absl::Duration since_success =
      Now().SinceOrigin() - absl::Seconds(class_stats.last_success_second.load());
  if (method_ != nullptr && since_success < silence / 2) return false;

  // A large read may just be slow, so it moves only once other calls have had its node ejected.
  const RetryRules& rules = retry_state_.rules();
  if (rules.may_crash_backend && IsReady(view, route_.backend->address) &&
      !IsSingleKeyRead(method_, body))
    return false;

  // If the method has become slow on all backends, this one is not to blame.
  if (!view.long_lived_methods[static_cast<size_t>(method_id_)]) ++stats.consecutive_failures;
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
  ResetLimitsIfStreamWasHealthy();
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

// --- Exactly-once writes across shards -----------------------------------------------------------

ShardSelector& CallStateMachine::GetOrCreateShardSelector() {
  if (shard_selector_ == nullptr) shard_selector_ = MakeShardSelector();
  return *shard_selector_;
}

void CallStateMachine::StartInSelectedShard() {
  state_ = State::kIdle;
  needs_slot_ = true;
  Start();
}

bool CallStateMachine::IsBoundToShard() const {
  if (!retry_state_.maybe_executed() || !is_write()) return false;
  // A Lock or Campaign call may leave, because its key moves with the range and repeating the call
  // is harmless.
  if (method_->retry_policy == etcd::RetryPolicy::kWithSession) return false;
  // A write in a session stays until the shard has stored a rejection (see OnRedirect()). No
  // rejection is stored under a client's request ID, so such a write may leave once a redirect
  // names a shard. That is safe because the new owner rejects the IDs that predate the move.
  return slot_ || response_ != Response::kRedirected;
}

void CallStateMachine::EnterShard(CallContext& shard) {
  SYNOD_CHECK(!IsBoundToShard());
  DropSessionSlot();
  OnLeaveContext(shard);
  context_ = &shard;
  route_ = Route();
  route_.view = context_->view;  // Start() must not mistake the shard for a replaced cluster.
  retry_state_.ResetLimits(Now());
  owner_->OnShardChanged();
}

void CallStateMachine::DropSessionSlot() {
  if (!slot_) return;
  slot_.reset();
  needs_slot_ = true;
  headers_.RemoveIf([](absl::string_view name) { return name == etcd::kSessionKey; });
}

void CallStateMachine::OnRedirect(const etcd::ShardRedirect& redirect,
                                  const rpc::Outcome& outcome) {
  ++context_->counters.redirects_total;
  const bool has_begun = response_ != Response::kNone;
  response_ = redirect.shard.empty() ? Response::kFrozen : Response::kRedirected;
  Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
  GetOrCreateShardSelector().RecordRedirect(redirect);

  const bool is_stream = method_->kind == etcd::MethodKind::kStream;
  if (outcome.execution == rpc::Execution::kUnknown || (is_stream && has_begun)) {
    retry_state_.OnMoved(route_, /*is_sent=*/true);
  } else if (slot_ && outcome.is_stored && !is_stream) {
    // Every attempt with this sequence number gets the same rejection, even one that is still in
    // transit. The write is therefore free to leave, and it needs a new number even if it stays.
    retry_state_.OnAllAttemptsRejected();
    DropSessionSlot();
  }
  const bool is_repeatable =
      !is_write() || is_stream || retry_state_.rules().idempotent || !retry_state_.maybe_executed();
  if (!is_repeatable || !owner_->CanRetry()) return Fail({.reason = last_failure_});
  owner_->PrepareRetry();
  shard_selector_->FollowRedirect();
}

}  // namespace synod::balancer
