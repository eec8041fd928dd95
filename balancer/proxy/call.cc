#include "balancer/proxy/call.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/proxy/call_result.h"
#include "common/etcd/metadata.h"
#include "common/grpc/gateway/gateway_errors.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {
namespace {

// A call is reset if its client stops reading for too long. If a worker holds more than
// kUnreadBytesHighWatermark bytes of unread responses, this timeout is shortened to
// kHighWatermarkStallTimeout.
constexpr size_t kUnreadBytesHighWatermark = 32 << 20;
constexpr absl::Duration kHighWatermarkStallTimeout = absl::Seconds(1);

// Error messages are truncated to this size. A message may contain a very long request path, and
// clients reject oversized headers.
constexpr size_t kMaxErrorMessageBytes = 4 << 10;

// Tells the node which cluster the request is meant for. A node may restart as a member of another
// cluster and accept connections before the control plane notices the change. This header lets such
// a node reject the request.
void SetExpectedCluster(const std::string& uuid, HeaderList& headers) {
  if (uuid.empty()) return;
  if (headers.Get(etcd::kClusterKey).data() != nullptr) return headers.Set(etcd::kClusterKey, uuid);
  headers.Add(etcd::kClusterKey, uuid);
}

}  // namespace

Call::Call(Worker* worker, ServerConnection* client, bool is_grpc)
    : Waiter(client),
      worker_(worker),
      client_connection_(client),
      client_session_(&client->session()),
      is_grpc_(is_grpc),
      arrival_time_(worker->loop.now()) {
  ++worker_->counters.total;
  ++worker_->counters.open;
}

Call::~Call() {
  // The client's timer started slightly before ours. If the client cancels during the last 10% of
  // the timeout, assume that its deadline has expired.
  const bool deadline_expired = worker_->loop.now() - arrival_time_ >= timeout_ * 0.9;
  CancelAttempt(deadline_expired ? CallResult::kDeadlineExceeded : CallResult::kClientCancelled);
  worker_->unread_bytes -= buffered_response_bytes_;
  --worker_->counters.open;
}

void Call::Abort(absl::string_view reason) {
  if (client_stream_closed_) return client_connection_->End(this);  // Deletes the call.
  Fail(absl::StatusCode::kUnavailable, reason);
}

// Ends the call if it has stalled. A call can stall in two ways: the backend has responded but does
// not finish reading the request, or the client stops reading the response. Each stalled call holds
// little memory, but a single client may have a thousand stalled calls.
void Call::CheckStall(absl::Duration stall_timeout) {
  const absl::Duration now = worker_->loop.now();
  if (client_stream_closed_) {
    if (now - arrival_time_ >= stall_timeout) client_connection_->End(this);
    return;
  }
  const bool above_watermark = worker_->unread_bytes > kUnreadBytesHighWatermark;
  if (buffered_response_bytes_ == 0 ||
      now - last_read_time_ <
          (above_watermark ? std::min(stall_timeout, kHighWatermarkStallTimeout) : stall_timeout))
    return;
  client_session_->Reset(&client_stream_, NGHTTP2_ENHANCE_YOUR_CALM);
}

void Call::StartAttempt() {
  if (retry_state_.maybe_executed() &&
      route_.view->cluster_uuid != worker_->router.view().cluster_uuid) {
    // The balancer has switched clusters since the last attempt. The new cluster has never seen the
    // request ID, so it would execute the call again.
    return Reject(absl::StatusCode::kUnavailable, FormatError(last_failure_));
  }
  route_ = retry_state_.Pick(worker_->router, request_headers_.Get(":path"), worker_->loop.now());
  if (route_.backend == nullptr) {
    return Reject(
        absl::StatusCode::kUnavailable,
        FormatError(last_failure_.empty()
                        ? route_.error
                        : absl::StrCat(route_.error, "; previous attempt: ", last_failure_)));
  }
  SetExpectedCluster(route_.view->cluster_uuid, request_headers_);
  // Each worker has its own copy of the cluster view (view/view.h). Use that copy's reference count
  // (via shared_ptr's aliasing constructor), so that workers do not contend for a shared counter.
  attempt_stats_ = ActiveCall({route_.view, route_.backend->stats.get()}, route_.method_class);
  StartLatencyTimer();
  awaiting_connection_ = true;
  worker_->pool.RequestStream(route_.backend->address, traffic_class(), this);
}

// The timer starts only after the whole request has arrived, because the upload time depends on the
// client. Authenticate is never timed, because its duration depends on the bcrypt cost.
void Call::StartLatencyTimer() {
  if (!backend_stream_.body.ended() || response_started_) return;
  if (method_ != nullptr && method_->method == etcd::Method::kAuthenticate) return;
  attempt_stats_.StartLatencyTimer(worker_->loop.now());
}

void Call::OnConnection(ClientConnection* connection) {
  awaiting_connection_ = false;
  const absl::Duration elapsed = worker_->loop.now() - arrival_time_;
  if (timeout_ != absl::InfiniteDuration() && elapsed > absl::ZeroDuration()) {
    if (elapsed >= timeout_) {
      return Reject(
          absl::StatusCode::kDeadlineExceeded,
          FormatError(absl::StrCat("deadline exceeded before backend ",
                                   route_.backend->NameAndAddress(), " could be reached")));
    }
    request_headers_.Set("grpc-timeout", FormatGrpcTimeout(timeout_ - elapsed));
  }
  backend_connection_ = connection;
  attempt_start_time_ = worker_->loop.now();
  attempt_sent_bytes_ = 0;
  attempt_open_ = connection->Submit(request_headers_, &backend_stream_);
  if (!attempt_open_) {
    Unregister();
    attempt_stats_.Finish(CallResult::kCancelled, worker_->loop.now());
    OnAttemptFailed({.kind = FailedAttempt::Kind::kUnprocessed},
                    absl::StrCat("backend ", route_.backend->NameAndAddress(),
                                 " is not accepting new streams"));
  }
}

void Call::OnNoConnection(bool unreachable, absl::string_view reason) {
  awaiting_connection_ = false;
  attempt_stats_.Finish(unreachable ? CallResult::kFailed : CallResult::kCancelled,
                        worker_->loop.now());
  OnAttemptFailed({.kind = FailedAttempt::Kind::kUnprocessed},
                  absl::StrCat(unreachable ? "cannot reach backend " : "backend ",
                               route_.backend->NameAndAddress(), ": ", reason));
}

void Call::Preempt() {
  ++worker_->counters.preemptions_total;
  if (worker_->options.log != nullptr) {
    worker_->options.log->Warn("backend stream limit reached; preempting a call")
        .With("backend", route_.backend->address)
        .With("client", client_connection_->host());
  }
  if (client_stream_closed_) return client_connection_->End(this);  // Deletes the call.
  if (response_complete_) {
    CancelAttempt(CallResult::kCancelled);
    return DiscardRemainingRequest();
  }
  Fail(absl::StatusCode::kUnavailable,
       absl::StrCat(
           "all streams to backend ", route_.backend->NameAndAddress(),
           " are in use and this client holds the most streams, so the call was preempted"));
}

bool Call::MaybeRetry(const HeaderList& response) {
  if (worker_->loop.now() - arrival_time_ >= timeout_ / 2) return false;
  const std::optional<etcd::Outcome> outcome = FindOutcome(response);
  const bool not_executed = outcome && outcome->execution == etcd::Execution::kNotExecuted;
  const FailedAttempt attempt{.kind = not_executed ? FailedAttempt::Kind::kNotExecuted
                                                   : FailedAttempt::Kind::kUnknown};
  if (RecordFailure(attempt) != RetryState::Verdict::kRetry) return false;
  const std::string reason =
      absl::StrCat("backend ", route_.backend->NameAndAddress(),
                   " responded: ", PercentDecode(response.Get("grpc-message")));
  CancelAttempt(CallResult::kFailed);
  Retry(attempt, reason);
  return true;
}

RetryState::Verdict Call::RecordFailure(FailedAttempt attempt) {
  attempt.request_buffered = backend_stream_.body.can_rewind() && !client_session_->closed();
  return retry_state_.OnFailure(attempt, route_, worker_->retry_budget);
}

void Call::OnAttemptFailed(FailedAttempt attempt, const std::string& reason) {
  const RetryState::Verdict verdict = RecordFailure(attempt);
  if (verdict == RetryState::Verdict::kRetry) return Retry(attempt, reason);
  if (verdict == RetryState::Verdict::kFail ||
      method_->retry_policy != etcd::RetryPolicy::kAlways) {
    return Reject(absl::StatusCode::kUnavailable, FormatError(reason));
  }
  Reject(absl::StatusCode::kAborted,
         FormatError(
             absl::StrCat(
                 reason, " after ",
                 absl::FormatDuration(absl::Trunc(attempt.time_until_close, absl::Milliseconds(1))),
                 " of work on this read; it may have caused the failure and was not "
                 "retried"),
             "paginate the read"));
}

void Call::Retry(const FailedAttempt& attempt, const std::string& reason) {
  const bool is_transparent_retry = attempt.kind == FailedAttempt::Kind::kUnprocessed;
  ++(is_transparent_retry ? worker_->counters.replays_total : worker_->counters.retries_total);
  backend_stream_.body.Rewind();
  last_failure_ = reason;
  StartAttempt();
}

BackendPool::TrafficClass Call::traffic_class() const {
  const bool long_lived = route_.method_class == MethodClass::kStream ||
                          route_.method_class == MethodClass::kMemberLocal;
  return long_lived ? BackendPool::TrafficClass::kLongLived : BackendPool::TrafficClass::kUnary;
}

std::string Call::FormatError(absl::string_view reason, absl::string_view advice) const {
  const bool maybe_executed = MayHaveExecuted();
  if (advice.empty()) {
    const bool retryable =
        !maybe_executed || retry_state_.idempotent() || route_.method_class == MethodClass::kStream;
    advice = retryable ? "safe to retry" : "check whether it took effect before retrying";
  }
  return absl::StrCat("synod-balancer: ", reason,
                      response_started_ ? "; the call was executed, at least in part: "
                      : maybe_executed  ? "; the call may or may not have been executed: "
                                        : "; the call was not executed: ",
                      advice);
}

void Call::AccountForEarlierAttempts(HeaderList& headers) const {
  if (!retry_state_.maybe_executed()) return;
  std::optional<etcd::Outcome> outcome = FindOutcome(headers);
  if (!outcome) return;
  outcome->execution = etcd::Execution::kUnknown;
  headers.Set(etcd::kOutcomeKey, etcd::FormatOutcome(*outcome));
}

void Call::CancelAttempt(CallResult result) {
  attempt_stats_.Finish(result, worker_->loop.now());
  Unregister();
  if (awaiting_connection_) {
    awaiting_connection_ = false;
    worker_->pool.CancelRequest(route_.backend->address, traffic_class(), this);
  }
  if (attempt_open_) {
    attempt_open_ = false;
    backend_connection_->session().Reset(&backend_stream_, NGHTTP2_CANCEL);
    backend_connection_->session().Detach(&backend_stream_);
  }
}

void Call::CommitToAttempt() {
  response_started_ = true;
  request_headers_.Clear();
  backend_stream_.body.StopRetaining();
}

void Call::EndResponse(const HeaderList& trailers) {
  response_complete_ = true;
  if (error_in_response_headers_) return;
  const CallResult result = ClassifyResult(trailers);
  if (result == CallResult::kCompleted) worker_->retry_budget.OnSuccess();
  attempt_stats_.Finish(result, worker_->loop.now());
}

void Call::Fail(absl::StatusCode code, absl::string_view reason, absl::string_view advice) {
  if (response_complete_) return;
  if (!response_started_) return Reject(code, FormatError(reason, advice));
  CancelAttempt(CallResult::kCancelled);
  discarding_request_ = true;
  ReleaseRequestWindow();
  response_complete_ = true;
  if (!is_grpc_) return client_session_->Reset(&client_stream_, NGHTTP2_INTERNAL_ERROR);
  HeaderList trailers;
  AddErrorHeaders(code, FormatError(reason, advice), trailers);
  client_stream_.body.End(std::move(trailers));
  client_session_->Resume(&client_stream_);
}

void Call::AddErrorHeaders(absl::StatusCode code, absl::string_view message,
                           HeaderList& headers) const {
  if (is_grpc_) {
    headers.Add("grpc-status", absl::StrCat(static_cast<int>(code)));
    headers.Add("grpc-message", PercentEncode(message.substr(0, kMaxErrorMessageBytes)));
  }
  etcd::Outcome outcome = etcd::OutcomeOf(absl::Status(code, ""));
  outcome.execution = MayHaveExecuted() ? etcd::Execution::kUnknown : etcd::Execution::kNotExecuted;
  headers.Add(etcd::kOutcomeKey, etcd::FormatOutcome(outcome));
}

void Call::Reject(absl::StatusCode code, absl::string_view message, int http_status) {
  ++worker_->counters.rejections_total;
  HeaderList headers;
  if (is_grpc_) {
    headers.Add(":status", "200");
    headers.Add("content-type", "application/grpc");
  } else {
    headers.Add(":status", absl::StrCat(http_status != 0 ? http_status : HttpStatusFor(code)));
    headers.Add("content-type", "application/json");
    client_stream_.body.Append(GatewayError({code, message}));
  }
  AddErrorHeaders(code, message, headers);
  CancelAttempt(CallResult::kCancelled);
  response_started_ = true;
  response_complete_ = true;
  discarding_request_ = true;
  backend_stream_.body.Discard();
  ReleaseRequestWindow();
  client_stream_.body.End(HeaderList());
  client_session_->SubmitResponse(headers, &client_stream_);
}

void Call::DiscardRemainingRequest() {
  discarding_request_ = true;
  backend_stream_.body.Discard();
  ReleaseRequestWindow();
  if (response_sent_) client_stream_.OnSendComplete();
}

void Call::ReleaseRequestWindow() {
  const size_t unreleased_bytes = std::exchange(unreleased_request_bytes_, 0);
  client_session_->Release(&client_stream_, unreleased_bytes);
}

}  // namespace synod::balancer
