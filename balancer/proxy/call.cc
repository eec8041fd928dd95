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

// Limit on unread response bytes per worker. Above it, the shorter stall timeout applies.
constexpr size_t kUnreadBytesHighWatermark = 32 << 20;
constexpr absl::Duration kHighWatermarkStallTimeout = absl::Seconds(1);

// Error messages quote the request's path, and clients limit the size of headers.
constexpr size_t kMaxMessageBytes = 4 << 10;

// A node that restarts as a member of another cluster accepts connections before the control plane
// has received its view. It rejects requests that name a different cluster.
void SetExpectedCluster(const std::string& uuid, HeaderList& headers) {
  if (uuid.empty()) return;
  if (headers.Get(etcd::kClusterKey).data() != nullptr) return headers.Set(etcd::kClusterKey, uuid);
  headers.Add(etcd::kClusterKey, uuid);
}

}  // namespace

Call::Call(Worker* worker, ServerConnection* client, bool grpc)
    : Waiter(client),
      worker_(worker),
      connection_(client),
      client_(&client->session()),
      grpc_(grpc),
      arrived_(worker->loop.now()) {
  ++worker_->counters.total;
  ++worker_->counters.open;
}

Call::~Call() {
  // Allow for a small difference between the client's timer and ours.
  const bool expired = worker_->loop.now() - arrived_ >= timeout_ * 0.9;
  AbandonBackend(expired ? CallResult::kDeadlineExceeded : CallResult::kClientCancelled);
  worker_->unread_bytes -= unread_;
  --worker_->counters.open;
}

void Call::Abort(absl::string_view reason) {
  if (client_closed_) return connection_->End(this);  // Deletes the call.
  Fail(absl::StatusCode::kUnavailable, reason);
}

// Ends the call if the backend is still reading the request long after responding, or if the client
// has stopped reading the response. Each call holds little memory, but a client may have a thousand
// calls.
void Call::CheckStall(absl::Duration limit) {
  const absl::Duration now = worker_->loop.now();
  if (client_closed_) {
    if (now - arrived_ >= limit) connection_->End(this);
    return;
  }
  const bool above_watermark = worker_->unread_bytes > kUnreadBytesHighWatermark;
  if (unread_ == 0 ||
      now - read_at_ < (above_watermark ? std::min(limit, kHighWatermarkStallTimeout) : limit))
    return;
  client_->Reset(&client_end_, NGHTTP2_ENHANCE_YOUR_CALM);
}

void Call::StartAttempt() {
  if (retry_.maybe_executed() && route_.view->cluster_uuid != worker_->router.view().cluster_uuid) {
    // The new cluster has never seen the request ID, so it would execute the call again.
    return Reject(absl::StatusCode::kUnavailable, FormatError(last_failure_));
  }
  route_ = retry_.Pick(worker_->router, request_headers_.Get(":path"), worker_->loop.now());
  if (route_.backend == nullptr) {
    return Reject(
        absl::StatusCode::kUnavailable,
        FormatError(last_failure_.empty()
                        ? route_.error
                        : absl::StrCat(route_.error, "; previous attempt: ", last_failure_)));
  }
  SetExpectedCluster(route_.view->cluster_uuid, request_headers_);
  // The aliasing pointer uses the view's reference count, which is local to this worker.
  active_ = ActiveCall({route_.view, route_.backend->stats.get()}, route_.method_class);
  StartWaiting();
  waiting_ = true;
  worker_->pool.Request(route_.backend->address, lane(), this);
}

// The upload time depends on the client, and the duration of Authenticate depends on the bcrypt
// cost. Neither reflects the backend's latency.
void Call::StartWaiting() {
  if (!backend_end_.body.ended() || responding_) return;
  if (method_ != nullptr && method_->method == etcd::Method::kAuthenticate) return;
  active_.StartWaiting(worker_->loop.now());
}

void Call::OnConnection(ClientConnection* connection) {
  waiting_ = false;
  const absl::Duration elapsed = worker_->loop.now() - arrived_;
  if (timeout_ != absl::InfiniteDuration() && elapsed > absl::ZeroDuration()) {
    if (elapsed >= timeout_) {
      return Reject(
          absl::StatusCode::kDeadlineExceeded,
          FormatError(absl::StrCat("deadline exceeded before backend ",
                                   route_.backend->NameAndAddress(), " could be reached")));
    }
    request_headers_.Set("grpc-timeout", FormatGrpcTimeout(timeout_ - elapsed));
  }
  backend_ = connection;
  attempt_began_ = worker_->loop.now();
  attempt_sent_ = 0;
  attempt_open_ = connection->Submit(request_headers_, &backend_end_);
  if (!attempt_open_) {
    Leave();
    active_.Finish(CallResult::kCancelled, worker_->loop.now());
    AttemptFailed({.kind = FailedAttempt::Kind::kUnprocessed},
                  absl::StrCat("backend ", route_.backend->NameAndAddress(),
                               " is not accepting new streams"));
  }
}

void Call::OnNoConnection(bool failed, absl::string_view reason) {
  waiting_ = false;
  active_.Finish(failed ? CallResult::kFailed : CallResult::kCancelled, worker_->loop.now());
  AttemptFailed({.kind = FailedAttempt::Kind::kUnprocessed},
                absl::StrCat(failed ? "cannot reach backend " : "backend ",
                             route_.backend->NameAndAddress(), ": ", reason));
}

void Call::Preempt() {
  ++worker_->counters.preemptions_total;
  if (worker_->options.log != nullptr) {
    worker_->options.log->Warn("backend stream limit reached; preempting a call")
        .With("backend", route_.backend->address)
        .With("client", connection_->host());
  }
  if (client_closed_) return connection_->End(this);  // Deletes the call.
  if (response_done_) {
    AbandonBackend(CallResult::kCancelled);
    return EndRequest();
  }
  Fail(absl::StatusCode::kUnavailable,
       absl::StrCat("all streams to backend ", route_.backend->NameAndAddress(),
                    " are in use and this client holds the most, so the call was preempted"));
}

bool Call::MaybeRetry(const HeaderList& response) {
  if (worker_->loop.now() - arrived_ >= timeout_ / 2) return false;
  const std::optional<etcd::Outcome> outcome = OutcomeIn(response);
  const bool not_executed = outcome && outcome->execution == etcd::Execution::kNotExecuted;
  const FailedAttempt failed{.kind = not_executed ? FailedAttempt::Kind::kNotExecuted
                                                  : FailedAttempt::Kind::kUnknown};
  if (RecordFailure(failed) != RetryState::Verdict::kRetry) return false;
  const std::string reason =
      absl::StrCat("backend ", route_.backend->NameAndAddress(),
                   " responded: ", PercentDecode(response.Get("grpc-message")));
  AbandonBackend(CallResult::kFailed);
  Replay(failed, reason);
  return true;
}

RetryState::Verdict Call::RecordFailure(FailedAttempt failed) {
  failed.request_buffered = backend_end_.body.can_rewind() && !client_->closed();
  return retry_.OnFailure(failed, route_, worker_->retry_budget);
}

void Call::AttemptFailed(FailedAttempt failed, const std::string& reason) {
  const RetryState::Verdict verdict = RecordFailure(failed);
  if (verdict == RetryState::Verdict::kRetry) return Replay(failed, reason);
  if (verdict == RetryState::Verdict::kFail || method_->replay != etcd::Replay::kAlways) {
    return Reject(absl::StatusCode::kUnavailable, FormatError(reason));
  }
  Reject(absl::StatusCode::kAborted,
         FormatError(
             absl::StrCat(
                 reason, " after ",
                 absl::FormatDuration(absl::Trunc(failed.time_until_close, absl::Milliseconds(1))),
                 " of work on this read; it may have caused the failure and was not "
                 "retried"),
             "paginate the read"));
}

void Call::Replay(const FailedAttempt& failed, const std::string& reason) {
  const bool transparent = failed.kind == FailedAttempt::Kind::kUnprocessed;
  ++(transparent ? worker_->counters.replays_total : worker_->counters.retries_total);
  backend_end_.body.Rewind();
  last_failure_ = reason;
  StartAttempt();
}

BackendPool::Lane Call::lane() const {
  const bool long_lived =
      route_.method_class == MethodClass::kStream || route_.method_class == MethodClass::kMember;
  return long_lived ? BackendPool::Lane::kStreams : BackendPool::Lane::kCalls;
}

std::string Call::FormatError(absl::string_view reason, absl::string_view advice) const {
  const bool maybe_executed = MayHaveExecuted();
  if (advice.empty()) {
    const bool retryable =
        !maybe_executed || retry_.idempotent() || route_.method_class == MethodClass::kStream;
    advice = retryable ? "safe to retry" : "check whether it took effect before retrying";
  }
  return absl::StrCat("synod-balancer: ", reason,
                      responding_      ? "; the call was executed, at least in part: "
                      : maybe_executed ? "; the call may or may not have been executed: "
                                       : "; the call was not executed: ",
                      advice);
}

void Call::AccountForEarlierAttempts(HeaderList& section) const {
  if (!retry_.maybe_executed()) return;
  std::optional<etcd::Outcome> outcome = OutcomeIn(section);
  if (!outcome) return;
  outcome->execution = etcd::Execution::kUnknown;
  section.Set(etcd::kOutcomeKey, etcd::FormatOutcome(*outcome));
}

void Call::AbandonBackend(CallResult result) {
  active_.Finish(result, worker_->loop.now());
  Leave();
  if (waiting_) {
    waiting_ = false;
    worker_->pool.Cancel(route_.backend->address, lane(), this);
  }
  if (attempt_open_) {
    attempt_open_ = false;
    backend_->session().Reset(&backend_end_, NGHTTP2_CANCEL);
    backend_->session().Detach(&backend_end_);
  }
}

void Call::Commit() {
  responding_ = true;
  request_headers_.Clear();
  backend_end_.body.StopKeeping();
}

void Call::EndResponse(const HeaderList& last) {
  response_done_ = true;
  if (failed_in_headers_) return;
  const CallResult result = ResultOf(last);
  if (result == CallResult::kCompleted) worker_->retry_budget.OnSuccess();
  active_.Finish(result, worker_->loop.now());
}

void Call::Fail(absl::StatusCode code, absl::string_view reason, absl::string_view advice) {
  if (response_done_) return;
  if (!responding_) return Reject(code, FormatError(reason, advice));
  AbandonBackend(CallResult::kCancelled);
  request_dropped_ = true;
  DropRequest();
  response_done_ = true;
  if (!grpc_) return client_->Reset(&client_end_, NGHTTP2_INTERNAL_ERROR);
  HeaderList trailers;
  AddFailure(code, FormatError(reason, advice), trailers);
  client_end_.body.End(std::move(trailers));
  client_->Resume(&client_end_);
}

void Call::AddFailure(absl::StatusCode code, absl::string_view message, HeaderList& section) const {
  if (grpc_) {
    section.Add("grpc-status", absl::StrCat(static_cast<int>(code)));
    section.Add("grpc-message", PercentEncode(message.substr(0, kMaxMessageBytes)));
  }
  etcd::Outcome outcome = etcd::OutcomeOf(absl::Status(code, ""));
  outcome.execution = MayHaveExecuted() ? etcd::Execution::kUnknown : etcd::Execution::kNotExecuted;
  section.Add(etcd::kOutcomeKey, etcd::FormatOutcome(outcome));
}

void Call::Reject(absl::StatusCode code, absl::string_view message, int http_status) {
  ++worker_->counters.rejections_total;
  HeaderList headers;
  if (grpc_) {
    headers.Add(":status", "200");
    headers.Add("content-type", "application/grpc");
  } else {
    headers.Add(":status", absl::StrCat(http_status != 0 ? http_status : HttpStatusFor(code)));
    headers.Add("content-type", "application/json");
    client_end_.body.Append(GatewayError({code, message}));
  }
  AddFailure(code, message, headers);
  AbandonBackend(CallResult::kCancelled);
  responding_ = true;
  response_done_ = true;
  request_dropped_ = true;
  backend_end_.body.Discard();
  DropRequest();
  client_end_.body.End(HeaderList());
  client_->SubmitResponse(headers, &client_end_);
}

void Call::EndRequest() {
  request_dropped_ = true;
  backend_end_.body.Discard();
  DropRequest();
  if (response_sent_) client_end_.OnSendComplete();
}

void Call::DropRequest() {
  const size_t held = std::exchange(request_held_, 0);
  client_->Release(&client_end_, held);
}

}  // namespace synod::balancer
