#include "balancer/proxy/call.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "balancer/proxy/error_response.h"
#include "common/base/check.h"

namespace synod::balancer {
namespace {

// A call may keep this much for a retry without using the retry memory.
constexpr size_t kUnchargedRetryBytes = 128 << 10;
// The amount is lower for generic calls, which include uploads that stall for a long time.
constexpr size_t kUnchargedGenericRetryBytes = 16 << 10;

// Returns the status of a response that ends without one.
absl::StatusCode DefaultStatusCode(bool is_grpc) {
  return is_grpc ? absl::StatusCode::kUnknown : absl::StatusCode::kOk;
}

}  // namespace

Call::Call(Args&& args, const MethodTraits& traits, std::span<const RequestStage> request_stages)
    : pool_(args.pool),
      worker_(pool_.worker),
      client_state_(args.client),
      client_connection_(&client_state_.connection()),
      client_session_(args.session != nullptr ? args.session : &client_connection_->session()),
      method_(args.method),
      is_grpc_(args.is_grpc),
      rule_(std::move(args.rule)),
      limits_(std::move(args.limits)),
      request_stages_(request_stages),
      first_backend_call_(&pool_, client_connection_, traits, worker_.loop.now()),
      retry_memory_(&worker_.retry_memory, client_state_.id()) {
  ++worker_.counters.total;
  ++worker_.counters.open;
  pool_.client_calls.push_back(this);
  if (worker_.options.access_log != nullptr) BeginRecord();
}

// A connection that is destroyed deletes the calls that have not ended.
Call::~Call() {
  if (phase_ != Phase::kEnded) Close();
  std::vector<Call*>& calls = pool_.client_calls;
  calls[index_] = calls.back();
  calls[index_]->index_ = index_;
  calls.pop_back();
}

void Call::SetRelay(std::unique_ptr<Relay> relay) {
  SYNOD_CHECK(replaced_relay_ == nullptr && !is_relay_finished_);
  replaced_relay_ = std::exchange(relay_, std::move(relay));
}

BackendCall& Call::AddBackendCall() {
  BackendCall& call = *more_backend_calls_.emplace_back(std::make_unique<BackendCall>(
      &pool_, client_connection_, backend_call_->traits(), backend_call_->start_time()));
  if (record_ != nullptr) call.AddStage<RecordStage>(&call, record_.get());
  return call;
}

void Call::AdvanceTo(Phase phase) {
  SYNOD_CHECK(phase >= phase_);
  phase_ = phase;
}

// --- The request ---------------------------------------------------------------------------------

void Call::OnHeaders(HeaderList&& received_headers, bool end_stream) {
  if (end_stream) request_end_time_ = worker_.loop.now();
  // The headers are stored first, because even a rejection is logged with its path and ID.
  HeaderList& headers = backend_call_->request_headers() = std::move(received_headers);
  if (worker_.options.access_log != nullptr) AssignRequestId(headers, worker_.random);
  if (worker_.options.tracer != nullptr) BeginTrace(headers);
  caller_ = client_state_.IdentifyClient(headers);

  Request request{pool_,    client_state_, caller_,
                  *rule_,   limits_,       method_,
                  is_grpc_, headers,       backend_call_->method_id()};
  for (const RequestStage stage : request_stages_) {
    if (std::optional<CallFailure> failure = stage(request)) return Fail(*std::move(failure));
  }
  backend_call_->set_rules(request.retry_rules);
  backend_call_->set_method_id(request.method_id);

  // A backend that hangs would not enforce the timeout.
  if (rule_->timeout != absl::InfiniteDuration())
    timeout_timer_ = worker_.loop.AddTimer(rule_->timeout, [this] { OnRouteTimeout(); });
  if (const size_t bytes = client_state_.PredictResponseBytes(request.method_id))
    response_window_ = std::make_unique<FlowWindow>(&worker_.windows, &client_state_, bytes);
  if (end_stream) backend_call_->request_body().End(HeaderList());
  relay_->Begin();
}

void Call::OnRouteTimeout() {
  if (phase_ >= Phase::kComplete) return;
  backend_call_->OnLimit(Limit::kRouteTimeout);
  Fail({.code = absl::StatusCode::kDeadlineExceeded,
        .reason = absl::StrCat("the route's timeout of ", absl::FormatDuration(rule_->timeout),
                               " expired")});
}

void Call::FailOversizedMessage(absl::string_view key, uint32_t max_bytes) {
  Fail({.code = absl::StatusCode::kResourceExhausted,
        .reason = absl::StrCat("a message exceeds the route's ", key, " of ", max_bytes),
        .advice = "use smaller messages"});
}

void Call::OnData(absl::string_view bytes) {
  received_bytes_ += bytes.size();
  unreleased_request_bytes_ += bytes.size();
  client_state_.queued_request_bytes += bytes.size();
  if (received_bytes_ > kInitialWindowBytes) worker_.windows.NarrowIfBacklogged(client_state_);
  if (discarding_request_) return ReleaseRequestWindow(0);
  const uint32_t max_bytes = limits_.max_request_bytes;
  // Some servers accept messages under any content type, so any other body counts as one message.
  if (max_bytes != UINT32_MAX &&
      (is_grpc_ ? !request_messages_.Add(bytes, max_bytes) : received_bytes_ > max_bytes)) {
    backend_call_->OnLimit(Limit::kRequestSize);
    FailOversizedMessage("maxRequestMessageBytes", max_bytes);
    return DiscardRemainingRequest();
  }
  relay_->OnRequestData(bytes);
}

void Call::OnEnd(HeaderList&& trailers) {
  request_end_time_ = worker_.loop.now();
  if (received_bytes_ > kInitialWindowBytes) worker_.windows.Widen(client_state_);
  if (!discarding_request_) relay_->OnRequestEnd(std::move(trailers));
}

void Call::ForwardRequestData(absl::string_view bytes, absl::FunctionRef<bool()> must_keep) {
  OutgoingBody& request = backend_call_->request_body();
  AppendReceived(bytes, backend_call_->is_open(), backend_call_->request_body());
  const bool can_keep =
      UpdateBuffers() && request.buffered_bytes() <= worker_.options.replay_buffer_bytes;
  if (!request.is_retaining() || (!can_keep && !must_keep())) {
    // Report the limit only for an idempotent call. Other calls are not retried once they are sent.
    if (request.is_retaining() && backend_call_->retry_state().rules().idempotent)
      backend_call_->OnLimit(Limit::kRetryBuffer);
    request.StopRetaining();
    if (backend_call_->RequestCredit() == 0 && bytes.size() >= request.unsent_size() / 8) {
      request.Compact();  // The upload may have stalled.
      UpdateBuffers();
    }
  }
  backend_call_->OnRequestBodyChanged();
}

void Call::ForwardRequestEnd(HeaderList&& trailers) {
  backend_call_->request_body().End(std::move(trailers));
  backend_call_->OnRequestBodyChanged();
}

void Call::OnHeadersTooLarge() {
  Fail({.code = absl::StatusCode::kResourceExhausted,
        .reason = absl::StrCat("the request's headers exceed ",
                               DescribeHeaderLimit(worker_.options.max_header_bytes)),
        .advice = "send less metadata, or raise --max-header-bytes",
        .http_status = 431});
}

void Call::DiscardRemainingRequest() {
  discarding_request_ = true;
  backend_call_->request_body().Discard();
  ReleaseRequestWindow(0);
  if (phase_ == Phase::kSent) OnSendComplete();
}

// The last `unsent_bytes` bytes of the request keep occupying the client's flow-control window.
void Call::ReleaseRequestWindow(size_t unsent_bytes) {
  if (unreleased_request_bytes_ <= unsent_bytes) return;
  const size_t released_bytes = unreleased_request_bytes_ - unsent_bytes;
  unreleased_request_bytes_ = unsent_bytes;
  client_state_.queued_request_bytes -= released_bytes;
  client_session_->Release(this, released_bytes);
}

// --- The response --------------------------------------------------------------------------------

void Call::StartResponse(const HeaderList& headers, bool end_stream) {
  SYNOD_CHECK(!response_started());
  AdvanceTo(body.ended() || end_stream ? Phase::kComplete : Phase::kResponding);
  if (end_stream || !is_grpc_) {
    if (const auto code = FindStatusCode(headers); code || end_stream)
      RecordCompletion(code.value_or(DefaultStatusCode(is_grpc_)));
  }
  if (end_stream) body.End(HeaderList());
  if (worker_.options.access_log == nullptr) {
    client_session_->SubmitResponse(headers, this);
  } else {
    HeaderList identified = headers;
    if (const auto id = backend_call_->request_headers().Get(kLoggedRequestIdKey); !id.empty())
      identified.SetOrAdd(kLoggedRequestIdKey, id, /*never_index=*/true);
    client_session_->SubmitResponse(identified, this);
  }
  if (phase_ == Phase::kComplete) FinishRelay();
}

void Call::EndResponse(HeaderList trailers) {
  AdvanceTo(Phase::kComplete);
  RecordCompletion(FindStatusCode(trailers).value_or(DefaultStatusCode(is_grpc_)));
  body.End(std::move(trailers));
  client_session_->Resume(this);
  FinishRelay();
}

bool Call::CountResponseMessages(absl::string_view bytes) {
  const bool was_stream = response_messages_.count() > 1;
  if (response_messages_.Add(bytes, is_grpc_ ? limits_.max_response_bytes : UINT32_MAX)) {
    if (!was_stream && response_messages_.count() > 1) backend_call_->Notify(Stage::Event::kStream);
    return true;
  }
  backend_call_->OnLimit(Limit::kResponseSize);
  FailOversizedMessage("maxResponseMessageBytes", limits_.max_response_bytes);
  return false;
}

void Call::OnResponseBodyChanged() {
  if (response_started()) client_session_->Resume(this);
}

bool Call::IsStarved() const {
  constexpr absl::Duration kMaxSilence = absl::Seconds(2);
  return body.unsent_size() == 0 && worker_.loop.now() - last_send_time_ >= kMaxSilence;
}

void Call::OnSent(size_t bytes) {
  last_send_time_ = worker_.loop.now();
  sent_bytes_ += bytes;
  // Shrink the buffer if these bytes used up the credit, because the stream may now stall.
  if (body.unsent_size() > 0 && body.unsent_size() < kInitialWindowBytes &&
      client_session_->SendCredit(this) == 0)
    body.Compact();
  UpdateBuffers();
}

void Call::OnSendComplete() {
  // If the rest of the request would be discarded, tell the client to stop sending by resetting the
  // stream with NO_ERROR (RFC 9113, section 8.1).
  AdvanceTo(Phase::kSent);
  if (!discarding_request_ || request_ended()) return;
  // curl 7.88 drops the response if that reset arrives before it has sent its request. A client
  // that does not use gRPC therefore gets some time to finish (see CheckStall()).
  if (!is_grpc_ && !client_connection_->uses_http1()) {
    if (!discard_start_time_) discard_start_time_ = worker_.loop.now();
    return;
  }
  client_session_->Reset(this, NGHTTP2_NO_ERROR);
}

// --- Flow control and memory ---------------------------------------------------------------------

// Large data passes by reference. A reference keeps a whole read buffer alive, and UpdateBuffers()
// charges for all of it. So that this never causes a shortage, data is copied once a quarter of the
// memory is in use. CheckStall() copies the data of a slow receiver.
void Call::AppendReceived(absl::string_view bytes, bool is_flowing, OutgoingBody& out) {
  if (bytes.size() >= ReadBuffer::kMinSharedBytes && is_flowing &&
      client_connection_->free_memory_bytes() > worker_.options.buffer_memory_bytes / 4 * 3) {
    if (std::optional<SharedBytes> shared = worker_.loop.read_buffer().Share(bytes))
      return out.Append(*std::move(shared));
  }
  out.Append(bytes);
}

void Call::UpdateRequestWindow() {
  const size_t queued =
      std::min(backend_call_->request_body().unsent_size(), unreleased_request_bytes_);
  if (received_bytes_ - queued >= kMinWindowBytes && !request_ended()) {
    if (request_window_ == nullptr)
      request_window_ = std::make_unique<FlowWindow>(&worker_.windows, &client_state_);
    request_window_->Update(
        {received_bytes_ - queued, queued, backend_call_->RequestCredit(), /*may_go_idle=*/true},
        worker_.loop.now(),
        [this](size_t bytes) { return client_session_->SetWindow(this, bytes); });
  } else if (queued == 0) {
    request_window_.reset();
  }
  ReleaseRequestWindow(queued);
}

size_t Call::UpdateResponseWindow() {
  if (const std::optional<size_t> queued = relay_->UpdateResponseWindows()) return *queued;
  if (response_window_ == nullptr && backend_call_->received_bytes() < kMinWindowBytes)
    return backend_call_->unreleased_bytes();
  // The response to a write is held until it is complete, so it must not occupy the window.
  const size_t queued = !response_started() && backend_call_->is_write()
                            ? 0
                            : std::min(body.unsent_size(), backend_call_->unreleased_bytes());
  if (response_window_ == nullptr)
    response_window_ = std::make_unique<FlowWindow>(&worker_.windows, &client_state_);
  const bool is_stream = backend_call_->traits().is_endless || response_messages_.count() > 1;
  response_window_->Update(
      {backend_call_->received_bytes() - queued, queued, client_session_->SendCredit(this),
       is_stream, backend_call_->first_data_delay()},
      worker_.loop.now(),
      [&](size_t bytes) { return std::max(queued, backend_call_->SetResponseWindow(bytes)); });
  backend_call_->ReleaseResponseWindow(queued);
  return backend_call_->unreleased_bytes();
}

bool Call::UpdateBuffers() {
  if (phase_ == Phase::kEnded) return false;  // The connection no longer accounts for the call.
  UpdateRequestWindow();
  const size_t unreleased_response_bytes = UpdateResponseWindow();

  // Data that no longer occupies a window is being kept for a retry.
  const OutgoingBody& request = backend_call_->request_body();
  const size_t extra_bytes = relay_->extra_buffered_bytes();
  const size_t total_bytes = request.buffered_bytes() + body.unsent_size() + extra_bytes;
  const size_t uncharged_bytes =
      unreleased_request_bytes_ + unreleased_response_bytes +
      (method_ != nullptr ? kUnchargedRetryBytes : kUnchargedGenericRetryBytes);
  const bool can_keep = retry_memory_.Resize(total_bytes - std::min(total_bytes, uncharged_bytes));
  const size_t allocated_bytes = request.allocated_bytes() + body.allocated_bytes() + extra_bytes -
                                 retry_memory_.charged_bytes();
  // The allocator rounds each size up by as much as a quarter.
  client_connection_->ForceChargeBuffer(this, allocated_bytes + allocated_bytes / 4);
  return can_keep;
}

// Shrinks the buffers. A slow reader needs no timeout, because flow control bounds its memory.
void Call::CheckStall(absl::Duration stall_timeout) {
  const MonotonicTime now = worker_.loop.now();
  // End the call if the client has its response but the backend does not read the rest of the
  // request.
  if (client_close_time_ && now - *client_close_time_ >= stall_timeout) return End();
  if (discard_start_time_ && now - *discard_start_time_ >= stall_timeout)
    return client_session_->Reset(this, NGHTTP2_NO_ERROR);
  body.Compact();
  backend_call_->request_body().Compact();
  UpdateBuffers();
}

// --- Ending the call -----------------------------------------------------------------------------

void Call::OnBackendDone(const CallFailure* failure) {
  if (client_close_time_) return End();
  if (phase_ >= Phase::kComplete || failure == nullptr) return DiscardRemainingRequest();
  if (!failure->reset_code) return Fail(*failure);
  // A gRPC server resets the stream when the timeout expires, which the client would report as
  // CANCELLED.
  if (failure->reset_code == NGHTTP2_CANCEL &&
      backend_call_->retry_state().rules().timeout >= rule_->timeout &&
      backend_call_->IsPastDeadline())
    return OnRouteTimeout();
  discarding_request_ = true;
  ResetStream(*failure->reset_code);
}

void Call::Fail(CallFailure failure) {
  if (phase_ >= Phase::kComplete) return;
  const CallResult result = failure.code == absl::StatusCode::kDeadlineExceeded
                                ? CallResult::kDeadlineExceeded
                                : CallResult::kCancelled;
  backend_call_->AdjustFailure(failure);

  shedding_ = failure.shedding;
  is_denied_ = failure.is_denial;
  if (failure.shedding_rule != nullptr) shedding_rule_ = failure.shedding_rule;
  if (shedding_) LogShedding();
  // RESOURCE_EXHAUSTED with a pushback invites a retry of a call that was never executed.
  if (shedding_ && may_have_executed()) failure = {.reason = std::move(failure.reason)};
  if (record_ != nullptr) record_->error = failure.reason;
  RecordCompletion(failure.code);

  using enum CallProgress;
  const CallProgress progress = !may_have_executed()                 ? kNotExecuted
                                : !response_started()                ? kMaybeExecuted
                                : backend_call_->traits().is_endless ? kStreaming
                                                                     : kResponding;
  ErrorResponse response = MakeErrorResponse(failure, progress, is_grpc_);
  backend_call_->Cancel(result, failure.reset_code.value_or(NGHTTP2_CANCEL));
  DiscardRemainingRequest();

  if (!response_started()) {
    ++worker_.counters.rejections_total;
    body = OutgoingBody();  // Drops a response that was being held.
    if (!is_grpc_) body.Append(std::move(response.body));
    return StartResponse(response.headers, /*end_stream=*/true);
  }
  if (is_grpc_) return EndResponse(std::move(response.headers));
  AdvanceTo(Phase::kComplete);
  FinishRelay();
  client_session_->Reset(this, NGHTTP2_INTERNAL_ERROR);
}

void Call::OnDrain() {
  is_draining_ = true;
  backend_call_->Notify(Stage::Event::kDrain);
  // The reset code lets a Lock or Campaign call keep its place until the client has reconnected.
  if (backend_call_->traits().is_endless)
    return Fail({.reason = "shutting down", .advice = "reconnect", .reset_code = NGHTTP2_NO_ERROR});

  // Waiting for the pool to recover would delay the shutdown for the whole drain timeout.
  if (response_started()) return;
  if (std::optional<CallFailure> outage = backend_call_->FindOutage()) Fail(*std::move(outage));
}

void Call::Abort(absl::string_view reason) {
  if (client_close_time_) return End();
  Fail({.reason = std::string(reason)});
}

void Call::OnClose(const StreamEnd& end) {
  client_close_time_ = worker_.loop.now();
  // After a clean close, keep forwarding the rest of the request to the backend. NO_ERROR alone
  // does not prove a clean close, because some clients cancel with that code. The whole response
  // must also have been sent.
  const bool clean_close =
      !end.connection_lost && end.code == NGHTTP2_NO_ERROR && phase_ == Phase::kSent;
  if (!clean_close || !backend_call_->is_open() || !request_ended()) End();
}

void Call::ResetStream(uint32_t reset_code) {
  // The response to a write has begun, so it must not end in RESOURCE_EXHAUSTED. The only reset
  // code that maps to UNAVAILABLE is REFUSED_STREAM, which would make the client repeat the write.
  if (backend_call_->is_write()) reset_code = NGHTTP2_INTERNAL_ERROR;
  // A gRPC server also uses CANCEL when the deadline expires.
  const bool timed_out = reset_code == NGHTTP2_CANCEL && backend_call_->IsPastDeadline();
  RecordCompletion(timed_out ? absl::StatusCode::kDeadlineExceeded : StatusCodeOfReset(reset_code));
  client_session_->Reset(this, reset_code);
}

void Call::FinishRelay() {
  if (std::exchange(is_relay_finished_, true)) return;
  relay_->OnFinished();
  backend_call_->Notify(Stage::Event::kFinished);
}

void Call::End() {
  ReleaseRequestWindow(0);
  Close();
  worker_.DeleteLater(client_connection_->Release(this));
}

void Call::Close() {
  SYNOD_CHECK(phase_ != Phase::kEnded);
  FinishRelay();

  const bool is_finished = phase_ == Phase::kSent && !backend_call_->is_open();
  const bool timed_out = !is_finished && backend_call_->IsPastDeadline();
  AdvanceTo(Phase::kEnded);
  if (!is_completion_recorded_)
    RecordCompletion(timed_out ? absl::StatusCode::kDeadlineExceeded
                               : absl::StatusCode::kCancelled);
  backend_call_->Cancel(timed_out ? CallResult::kDeadlineExceeded : CallResult::kClientCancelled);

  if (record_ != nullptr) PublishRecord();
  if (timeout_timer_) worker_.loop.CancelTimer(*timeout_timer_);
  --worker_.counters.open;
}

// --- Statistics and logs -------------------------------------------------------------------------

// Names the client as the rate limit and the queue count it.
void Call::LogShedding() {
  LogEntry entry = Logger::LimitReached(
      worker_.options.log, shedding_ == Shedding::kOverload ? Limit::kOverload : Limit::kRouteRate);
  entry.With("pool", backend_call_->pool().view->pool).With("route", shedding_rule_->name);
  AddCaller(client_state_.Describe(caller_), entry);
}

// Returns the statistics for the pool of the call, or for any pool if `rule` leads elsewhere.
RouteStats& Call::StatsOf(const RouteRule& rule) const {
  auto target = rule.targets.begin();
  while (target + 1 != rule.targets.end() && target->pool != backend_call_->pool().view->pool)
    ++target;
  return *target->stats;
}

// A node explains its own errors, and any client can provoke them. Of its calls, only those with an
// unknown method suggest a wrong route. Synod's tools probe every endpoint for a cluster view.
void Call::RecordRouteResult(absl::StatusCode code) {
  if (code == absl::StatusCode::kCancelled) return;
  if (code == absl::StatusCode::kOk) return StatsOf(*rule_).RecordSuccess();
  const absl::string_view path = backend_call_->request_headers().Get(":path");
  if (path == etcd::GetMethodInfo(etcd::Method::kWatchView).path) return;
  if (shedding_) {
    // The rejection must show in the call's own pool, which a less specific route need not have.
    const bool has_pool =
        std::ranges::contains(shedding_rule_->targets, pool_.view->pool, &RouteRule::Target::pool);
    StatsOf(has_pool ? *shedding_rule_ : *rule_).RecordShedding(*shedding_, worker_.loop.now());
  }
  StatsOf(*rule_).RecordError(
      code, path, is_grpc_ && method_ == nullptr && !shedding_ && !is_denied_, worker_.loop.now());
}

void Call::RecordCompletion(absl::StatusCode code) {
  if (std::exchange(is_completion_recorded_, true)) return;
  RecordRouteResult(code);
  PoolContext& pool = backend_call_->pool();
  MethodId method = backend_call_->method_id();
  if (method == MethodId::kOther && pool_.view->generic && is_grpc_) {
    // Without a gRPC status, the data may have been an HTTP error page.
    const bool exists = code == absl::StatusCode::kOk ||
                        (response_messages_.count() > 0 && code != absl::StatusCode::kUnknown);
    method = pool.stats->generic_methods.Find(backend_call_->request_headers().Get(":path"), exists,
                                              pool.generic_method_cache);
  }
  if (code == absl::StatusCode::kOk && backend_call_->received_bytes() > kInitialWindowBytes)
    client_state_.RecordLargeResponse(method, backend_call_->received_bytes());
  // The latency starts at the end of the request, because the upload time depends on the client.
  std::optional<absl::Duration> latency;
  if (IsTimed(code)) latency = worker_.loop.now() - *request_end_time_;
  const Backend* const backend = backend_call_->route().backend;
  (backend != nullptr ? backend->stats->completed : *pool.unrouted_calls)
      .Record(method, code, latency);

  if (record_ == nullptr) return;
  record_->code = code;
  record_->end_time = worker_.loop.now();
  record_->latency = latency.value_or(absl::ZeroDuration());
}

void Call::BeginRecord() {
  if (record_ != nullptr) return;
  record_ = std::make_unique<CallRecord>();
  backend_call_->AddFirstStage<RecordStage>(backend_call_, record_.get());
}

// A call that is not traced keeps its headers, so its backend decides as it would without tracing.
void Call::BeginTrace(HeaderList& headers) {
  const std::optional<tracing::SpanContext> span = worker_.options.tracer->sampler.Sample(headers);
  if (!span) return;
  BeginRecord();
  record_->span = span;
  record_->NameAsParent(headers);
}

void Call::PublishRecord() {
  HeaderList& headers = backend_call_->request_headers();
  if (record_->span) record_->NameAsParent(headers);  // The log must not name the last attempt.
  std::ranges::stable_sort(record_->attempts, {}, &AttemptRecord::start);
  const Backend* const backend = backend_call_->route().backend;
  const AccessRecord call{.request_headers = headers,
                          .code = record_->code,
                          .caller = client_state_.Describe(caller_),
                          .backend = backend != nullptr ? backend->name : absl::string_view(),
                          .pool = backend_call_->pool().view->pool,
                          .route = rule_->name,
                          .attempt_count = record_->attempt_count,
                          .attempts = record_->attempts,
                          .error = record_->error,
                          .duration = record_->end_time - backend_call_->start_time(),
                          .latency = record_->latency,
                          .request_bytes = received_bytes_,
                          .response_bytes = sent_bytes_ + body.unsent_size()};

  const ProxyOptions& options = worker_.options;
  if (options.access_log != nullptr) options.access_log->Record(call, worker_.random);
  if (!record_->span) return;
  const absl::string_view path = method_ != nullptr ? method_->path : headers.Get(":path");
  options.tracer->exporter.Export(record_->MakeSpans(call, path, backend_call_->start_time()));
}

bool Call::IsTimed(absl::StatusCode code) const {
  if (!request_ended() || code == absl::StatusCode::kCancelled || shedding_) return false;
  // A unary call returns either one message or an error.
  return backend_call_->traits().is_timed.value_or(
      pool_.view->generic && response_messages_.count() == (code == absl::StatusCode::kOk ? 1 : 0));
}

}  // namespace synod::balancer
