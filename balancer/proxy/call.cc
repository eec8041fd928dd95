#include "balancer/proxy/call.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "common/grpc/gateway/gateway_errors.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"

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

bool IsMethod(const etcd::MethodInfo* info, etcd::Method method) {
  return info != nullptr && info->method == method;
}

// Returns true if a call to `info` may last indefinitely.
bool IsEndless(const etcd::MethodInfo* info) {
  if (info == nullptr || IsMethod(info, etcd::Method::kSnapshot) ||
      IsMethod(info, etcd::Method::kRangeStream))
    return false;
  return info->kind == etcd::MethodKind::kStream || IsMethod(info, etcd::Method::kWatchView);
}

// Returns the status of a response that ends without one.
absl::StatusCode DefaultStatusCode(bool is_grpc) {
  return is_grpc ? absl::StatusCode::kUnknown : absl::StatusCode::kOk;
}

}  // namespace

Call::Call(Worker* worker, ServerConnection* client, const etcd::MethodInfo* method, bool is_grpc)
    : worker_(*worker),
      client_state_(ClientState::Of(*client, worker->client_counter)),
      method_(method),
      backend_(worker, client, method, this),
      client_connection_(client),
      client_session_(&client->session()),
      is_grpc_(is_grpc),
      retry_memory_(&worker->retry_memory, client_state_.id()) {
  ++worker_.counters.total;
  ++worker_.counters.open;
}

Call::~Call() {
  const bool timed_out = backend_.IsPastDeadline();
  if (!is_completion_recorded_)
    RecordCompletion(timed_out ? absl::StatusCode::kDeadlineExceeded
                               : absl::StatusCode::kCancelled);
  backend_.Cancel(timed_out ? CallResult::kDeadlineExceeded : CallResult::kClientCancelled);
  worker_.unread_bytes -= unread_bytes_;
  --worker_.counters.open;
}

// --- The request ---------------------------------------------------------------------------------

void Call::OnHeaders(HeaderList&& headers, bool end_stream) {
  if (end_stream) request_end_time_ = worker_.loop.now();
  if (headers.Get(":path").data() == nullptr) {
    return Fail({absl::StatusCode::kInvalidArgument, "the request has no :path",
                 "CONNECT is not supported"});
  }
  // The HTTP/1.1 server does not send trailers, so a failed gRPC call would look like a success.
  if (client_connection_->uses_http1() && IsGrpcContentType(headers.Get("content-type"))) {
    return Fail({absl::StatusCode::kInvalidArgument, "gRPC requires HTTP/2", "use HTTP/2"}, 415);
  }
  // A client cannot use a session through the balancer, but could evict the balancer's sessions.
  if (IsMethod(method_, etcd::Method::kOpenSession)) {
    return Fail({absl::StatusCode::kUnimplemented, "OpenSession is not forwarded",
                 "use synod-request-id to deduplicate writes"});
  }
  client_state_.PrepareRequest(worker_.options, method_, is_grpc_, headers);
  if (worker_.options.identify_callers) IdentifyCaller(*client_connection_, headers);
  const RetryRules rules = ChooseRetryRules(
      method_, headers, worker_.hides_failures() ? worker_.options.max_wait : absl::ZeroDuration());
  if (worker_.view->generic && is_grpc_) {
    backend_.set_method_id(worker_.generic_methods.Find(headers.Get(":path"), /*exists=*/false,
                                                        worker_.generic_method_cache));
  }
  backend_.Init(std::move(headers), rules);
  if (end_stream) backend_.request_body().End(HeaderList());
  Begin();
}

void Call::OnData(absl::string_view bytes) {
  received_bytes_ += bytes.size();
  unreleased_request_bytes_ += bytes.size();
  if (discarding_request_) return ReleaseRequestWindow(0);
  OnRequestData(bytes);
}

void Call::OnEnd(HeaderList&& trailers) {
  request_end_time_ = worker_.loop.now();
  if (!discarding_request_) OnRequestEnd(std::move(trailers));
}

void Call::OnHeadersTooLarge() {
  Fail({absl::StatusCode::kResourceExhausted,
        absl::StrCat("the request's headers exceed ", worker_.options.max_header_bytes, " bytes"),
        "send less metadata"},
       431);
}

void Call::DiscardRemainingRequest() {
  discarding_request_ = true;
  backend_.request_body().Discard();
  ReleaseRequestWindow(0);
  if (phase_ == Phase::kSent) OnSendComplete();
}

// The last `unsent_bytes` bytes of the request keep occupying the client's flow-control window.
void Call::ReleaseRequestWindow(size_t unsent_bytes) {
  if (unreleased_request_bytes_ <= unsent_bytes) return;
  const size_t released_bytes = unreleased_request_bytes_ - unsent_bytes;
  unreleased_request_bytes_ = unsent_bytes;
  client_session_->Release(this, released_bytes);
}

// --- The response --------------------------------------------------------------------------------

void Call::StartResponse(const HeaderList& headers, bool end_stream) {
  phase_ = body.ended() || end_stream ? Phase::kComplete : Phase::kResponding;
  if (end_stream || !is_grpc_) {
    if (const auto code = FindStatusCode(headers); code || end_stream)
      RecordCompletion(code.value_or(DefaultStatusCode(is_grpc_)));
  }
  if (end_stream) body.End(HeaderList());
  client_session_->SubmitResponse(headers, this);
  if (phase_ == Phase::kComplete) OnFinished();
}

void Call::EndResponse(HeaderList trailers) {
  phase_ = Phase::kComplete;
  RecordCompletion(FindStatusCode(trailers).value_or(DefaultStatusCode(is_grpc_)));
  body.End(std::move(trailers));
  client_session_->Resume(this);
  OnFinished();
}

void Call::OnResponseBodyChanged(Memory memory) {
  if (memory == Memory::kExhausted) return ResetStream(NGHTTP2_ENHANCE_YOUR_CALM);
  if (response_started()) client_session_->Resume(this);
}

void Call::OnSent(size_t bytes) {
  sent_bytes_ += bytes;
  last_read_time_ = worker_.loop.now();
  UpdateBuffers();
}

void Call::OnSendComplete() {
  // If the rest of the request would be discarded, tell the client to stop sending by resetting the
  // stream with NO_ERROR (RFC 9113, section 8.1).
  phase_ = Phase::kSent;
  if (discarding_request_ && !request_ended()) client_session_->Reset(this, NGHTTP2_NO_ERROR);
}

Call::Memory Call::UpdateBuffers() {
  if (unread_bytes_ == 0) last_read_time_ = worker_.loop.now();
  // Bytes beyond one window are charged to the retry memory instead, so counting them here would
  // let a few large responses shorten the stall timeout for all clients.
  worker_.unread_bytes -= unread_bytes_;
  unread_bytes_ =
      response_started() ? std::min(body.unsent_size(), worker_.options.stream_buffer_bytes) : 0;
  worker_.unread_bytes += unread_bytes_;
  backend_.ReleaseResponseWindow(unread_bytes_);
  const OutgoingBody& request = backend_.request_body();
  ReleaseRequestWindow(request.unsent_size());

  // Flow control alone allows one window in each direction. Anything more is kept for a retry.
  const size_t total_bytes = request.buffered_bytes() + body.unsent_size() + extra_buffered_bytes();
  const size_t window_bytes = std::min(total_bytes, 2 * worker_.options.stream_buffer_bytes);
  const bool can_keep = retry_memory_.Resize(total_bytes - window_bytes);
  if (!client_connection_->ChargeBuffer(this, window_bytes)) return Memory::kExhausted;
  return can_keep ? Memory::kAvailable : Memory::kScarce;
}

// --- Ending the call -----------------------------------------------------------------------------

void Call::OnBackendDone(const CallFailure* failure) {
  if (client_stream_closed_) return End();
  if (phase_ >= Phase::kComplete || failure == nullptr) return DiscardRemainingRequest();
  if (!failure->reset_code) return Fail(*failure);
  discarding_request_ = true;
  ResetStream(*failure->reset_code);
}

void Call::Fail(CallFailure failure, int http_status) {
  if (phase_ >= Phase::kComplete) return;
  if (backend_.is_write() && may_have_executed() &&
      failure.code != absl::StatusCode::kUnavailable) {
    failure = {.reason = std::move(failure.reason)};
    http_status = 0;
  }
  RecordCompletion(failure.code);
  HeaderList headers;
  if (!response_started()) {
    const int status = is_grpc_           ? 200
                       : http_status != 0 ? http_status
                                          : HttpStatusFor(failure.code);
    headers.Add(":status", absl::StrCat(status));
    headers.Add("content-type", is_grpc_ ? "application/grpc" : "application/json");
  }
  const std::string message = AddErrorHeaders(failure, headers);
  backend_.Cancel(CallResult::kCancelled, failure.reset_code.value_or(NGHTTP2_CANCEL));
  DiscardRemainingRequest();
  if (!response_started()) {
    ++worker_.counters.rejections_total;
    body = OutgoingBody();  // Drops a response that was being held.
    if (!is_grpc_) body.Append(GatewayError({failure.code, message}));
    return StartResponse(headers, /*end_stream=*/true);
  }
  if (is_grpc_) return EndResponse(std::move(headers));
  phase_ = Phase::kComplete;
  client_session_->Reset(this, NGHTTP2_INTERNAL_ERROR);
}

// The message says what failed, whether the call was executed, and whether a retry is safe.
std::string Call::AddErrorHeaders(const CallFailure& failure, HeaderList& headers) const {
  const bool maybe_executed = may_have_executed();
  // A session does not make it safe for the client to retry, because the client's retry is a new
  // write.
  const bool is_retryable = !maybe_executed ||
                            (method_ != nullptr && method_->kind == etcd::MethodKind::kStream) ||
                            etcd::IsIdempotent(method_, HasRequestId(backend_.request_headers()));
  const absl::string_view default_advice =
      is_retryable ? "safe to retry" : "check whether it took effect before retrying";
  absl::string_view effect =
      maybe_executed ? "the call may or may not have been executed" : "the call was not executed";
  if (response_started()) {
    effect =
        IsEndless(method_) ? "the stream has ended" : "the call was executed, at least in part";
  }
  std::string message = absl::StrCat("synod-balancer: ", failure.reason, "; ", effect, ": ",
                                     failure.advice.empty() ? default_advice : failure.advice);
  rpc::Outcome outcome = rpc::OutcomeOf(absl::Status(failure.code, ""));
  if (failure.is_missing_quorum) {
    outcome = {.reason = rpc::Reason::kNoLeader, .fault = rpc::Fault::kCluster};
    if (RequiresLeader(backend_.request_headers())) message = "etcdserver: no leader";
  }
  outcome.execution = maybe_executed ? rpc::Execution::kUnknown : rpc::Execution::kNotExecuted;
  if (is_grpc_) {
    headers.Add("grpc-status", absl::StrCat(static_cast<int>(failure.code)));
    headers.Add("grpc-message", PercentEncode(message.substr(0, kMaxErrorMessageBytes)));
  }
  headers.Add(rpc::kOutcomeKey, rpc::FormatOutcome(outcome));
  return message;
}

void Call::OnDrain() {
  is_draining_ = true;
  if (IsEndless(method_)) {
    // The reset code lets a Lock or Campaign call keep its place until the client has reconnected.
    Fail({.reason = "shutting down", .advice = "reconnect", .reset_code = NGHTTP2_NO_ERROR});
  } else if (backend_.retry_state().rules().max_wait > absl::ZeroDuration() &&
             !response_started() && !HasQuorum(*worker_.view)) {
    // Waiting for a quorum would delay the shutdown for the whole drain timeout.
    Fail({.reason = DescribeMissingQuorum(*worker_.view), .is_missing_quorum = true});
  }
}

void Call::Abort(absl::string_view reason) {
  if (client_stream_closed_) return End();
  Fail({.reason = std::string(reason)});
}

// Ends the call if it has stalled. A call can stall in two ways: the backend has responded but does
// not finish reading the request, or the client stops reading the response. Each stalled call holds
// little memory, but a single client may have a thousand stalled calls.
void Call::CheckStall(absl::Duration stall_timeout) {
  const absl::Duration stall_duration = worker_.loop.now() - last_read_time_;
  if (client_stream_closed_) {
    if (stall_duration >= stall_timeout) End();
    return;
  }
  const bool is_memory_scarce = worker_.unread_bytes > kUnreadBytesHighWatermark;
  if (is_memory_scarce) stall_timeout = std::min(stall_timeout, kHighWatermarkStallTimeout);
  // A backup may be written to a slow destination. Nodes allow only a few backups at a time, but
  // that limit does not cover a backup whose last bytes the node has already sent.
  if (IsMethod(method_, etcd::Method::kSnapshot) && (backend_.is_open() || !is_memory_scarce))
    return;
  if (unread_bytes_ > 0 && stall_duration >= stall_timeout) ResetStream(NGHTTP2_ENHANCE_YOUR_CALM);
}

void Call::OnClose(const StreamEnd& end) {
  client_stream_closed_ = true;
  // After a clean close, keep forwarding the rest of the request to the backend. NO_ERROR alone
  // does not prove a clean close, because some clients cancel with that code. The whole response
  // must also have been sent.
  const bool clean_close =
      !end.connection_lost && end.code == NGHTTP2_NO_ERROR && phase_ == Phase::kSent;
  if (!clean_close || !backend_.is_open() || !request_ended()) End();
}

void Call::ResetStream(uint32_t reset_code) {
  // The response to a write has begun, so it must not end in RESOURCE_EXHAUSTED. The only reset
  // code that maps to UNAVAILABLE is REFUSED_STREAM, which would make the client repeat the write.
  if (backend_.is_write()) reset_code = NGHTTP2_INTERNAL_ERROR;
  // A gRPC server also uses CANCEL when the deadline expires.
  const bool timed_out = reset_code == NGHTTP2_CANCEL && backend_.IsPastDeadline();
  RecordCompletion(timed_out ? absl::StatusCode::kDeadlineExceeded : StatusCodeOfReset(reset_code));
  client_session_->Reset(this, reset_code);
}

void Call::RecordCompletion(absl::StatusCode code) {
  if (std::exchange(is_completion_recorded_, true)) return;
  MethodId method = backend_.method_id();
  if (method == MethodId::kOther && worker_.view->generic && is_grpc_) {
    // Without a gRPC status, the data may have been an HTTP error page.
    const bool exists = code == absl::StatusCode::kOk ||
                        (response_messages_.count() > 0 && code != absl::StatusCode::kUnknown);
    method = worker_.generic_methods.Find(backend_.request_headers().Get(":path"), exists,
                                          worker_.generic_method_cache);
  }
  // The latency starts at the end of the request, because the upload time depends on the client.
  std::optional<absl::Duration> latency;
  if (IsTimed(code)) latency = worker_.loop.now() - *request_end_time_;
  const Backend* const backend = backend_.route().backend;
  (backend != nullptr ? backend->stats->completed : worker_.unrouted_calls)
      .Record(method, code, latency);

  if (worker_.options.access_log == nullptr) return;
  worker_.options.access_log->Record(
      {.request_headers = backend_.request_headers(),
       .code = code,
       .client = client_connection_->host(),
       .backend = backend != nullptr ? backend->name : absl::string_view(),
       .attempts = backend_.attempt_count(),
       .duration = worker_.loop.now() - backend_.start_time(),
       .latency = latency.value_or(absl::ZeroDuration()),
       .request_bytes = received_bytes_,
       .response_bytes = sent_bytes_ + body.unsent_size()},
      worker_.random);
}

bool Call::IsTimed(absl::StatusCode code) const {
  if (!request_ended() || code == absl::StatusCode::kCancelled) return false;
  if (method_ != nullptr)
    return method_->kind != etcd::MethodKind::kStream &&
           method_->method != etcd::Method::kWatchView;
  // The type of the method is unknown. A unary call returns either one message or an error.
  return worker_.view->generic &&
         response_messages_.count() == (code == absl::StatusCode::kOk ? 1 : 0);
}

void Call::End() {
  ReleaseRequestWindow(0);
  client_connection_->End(this);
}

}  // namespace synod::balancer
