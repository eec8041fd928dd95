#include "common/grpc/gateway/json_gateway.h"

#include <google/protobuf/descriptor.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/string_view.h"
#include "absl/strings/strip.h"
#include "absl/time/time.h"
#include "common/base/escaping.h"
#include "common/grpc/decoded_size.h"
#include "common/grpc/gateway/gateway_errors.h"
#include "common/grpc/gateway/json_printer.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/outcome.h"
#include "common/grpc/slow_clients.h"
#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/http/server/endpoint_exchange.h"
#include "common/limits/memory_budget.h"

namespace synod {
namespace {

constexpr size_t kMaxUnforwardedBytes = 64 << 10;

// Translates a JSON request into a gRPC call, referred to as the inner call. A JsonCall plays two
// roles: to the client's connection it is an Http2Stream, and to the inner call it is the
// HttpSession.
//
// The inner call (server_call.h) is owned by the connection like any other call. A streaming inner
// call keeps its responses in its own buffer until the client has read them. This lets the inner
// call detect a client that reads too slowly.
//
// Not thread-safe. Use it only on the connection's event loop.
class JsonCall final : public Exchange,
                       private Http2Stream,
                       private HttpSession,
                       private SlowClientTimer::Delegate {
 public:
  // All arguments except `factory` and `args` must outlive the call.
  JsonCall(JsonCallEnvironment* environment, const google::protobuf::MethodDescriptor& method,
           InnerCallFactory factory, const GrpcCallArgs& args);

 private:
  // Interface to the client's stream.
  Http2Stream* stream() override { return this; }
  void Abort(absl::string_view) override {}  // The inner call is aborted separately.
  void CheckStall(absl::Duration stall_timeout) override;
  void OnHeaders(HeaderList&& headers, bool end_stream) override;
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&& trailers) override;
  void OnHeadersTooLarge() override { OnEnd(HeaderList()); }  // Called only for trailers.
  void OnSent(size_t) override {
    if (body.unsent_size() == 0 && !finished_) ScheduleProcessing();
  }
  // As in EndpointExchange, the stream is not reset, and the rest of the request is discarded.
  void OnSendComplete() override {}
  void OnClose(const StreamEnd& end) override;

  // HttpSession implementation for the inner call.
  void SubmitResponse(const HeaderList& headers, Http2Stream* inner_stream) override;
  void Resume(Http2Stream*) override { ScheduleProcessing(); }
  void Reset(Http2Stream*, uint32_t code) override { connection_->session().Reset(this, code); }
  void Release(Http2Stream*, size_t bytes) override;
  void OnRequestResumed() override;
  bool closed() const override { return client_stream_closed_; }

  // Returns true if another JSON object is expected. Only client-streaming methods accept more than
  // one. For other methods, all input after the first object is ignored.
  bool expects_message() const { return !message_delivered_ || method_.client_streaming(); }
  bool inner_wants_messages() const {
    return inner_call_ == nullptr || inner_call_->wants_messages();
  }
  // Returns true if a forwarded stream must pass on its requests before it receives more.
  bool is_backlogged() const {
    return method_.client_streaming() && unforwarded_bytes_ > kMaxUnforwardedBytes;
  }
  // Delivers all complete request messages to the inner call.
  void ProcessRequest();
  void Parse(absl::string_view json);
  void DeliverMessage();
  void EndRequest();
  // Once the inner call has identified the client, charges this JsonCall's memory to that client.
  void SyncClientIdentity();
  // Reserves memory for the buffered request. Fails the call if a limit is exceeded.
  void ChargeRequestMemory();
  void ThrottleUpload();
  void EndThrottling();

  // Continues processing in a later event loop task. Continuing immediately could reenter the inner
  // call.
  void ScheduleProcessing(absl::Duration delay = absl::ZeroDuration());
  // Returns false if the conversion of `frames` must wait until other calls release memory.
  bool ReserveJsonMemory(absl::string_view frames);
  void ProcessResponse();
  void SendJson(size_t frame_bytes);
  // Ends the response and closes the inner call. Sends an error body if `status` is not OK.
  void Finish(absl::Status status, HeaderList trailers = {});
  void Respond(int http_status, const HeaderList& extra_headers = {});

  // SlowClientTimer::Delegate implementation. The pending transfer is the response if there is one
  // to send, and the request otherwise.
  SlowClientTimer::Transfer PendingTransfer() const override;
  void EvictSlowClient() override;
  bool has_pending_response() const { return finished_ || body.unsent_size() > 0; }
  // Returns the budget from which the pending transfer has reserved memory, or null if it has
  // reserved none.
  const MemoryBudget* monitored_budget() const;

  // Runs `work` and then `continuation`. If `bytes` is large, `work` runs on the conversion pool.
  // This JsonCall does no other processing until `continuation` runs.
  void RunOrOffload(size_t bytes, const std::function<void()>& work,
                    const std::function<void()>& continuation);
  void CloseInnerCall();
  // Deletes this JsonCall once the client's stream is closed and no task is pending.
  void MaybeDelete();

  JsonCallEnvironment& environment_;
  const google::protobuf::MethodDescriptor& method_;
  InnerCallFactory factory_;  // Null once it has been called.
  ServerConnection* const connection_;
  GrpcCall* inner_call_ = nullptr;              // InnerCall::local. Valid with inner_stream_.
  Http2Stream* inner_stream_ = nullptr;         // Null once the inner call is closed.
  uint32_t inner_reset_code_ = NGHTTP2_CANCEL;  // See GrpcCall::cancelled_explicitly().
  bool is_write_ = false;                       // See GrpcCall::IsWrite().
  bool conversion_offloaded_ = false;           // Work is running on the conversion pool.
  bool processing_scheduled_ = false;
  bool client_stream_closed_ = false;

  JsonObjectSplitter splitter_;
  MemoryShare request_memory_;
  absl::StatusOr<std::string> parsed_message_;  // Result of parsing the last JSON object.
  size_t unreleased_bytes_ = 0;                 // Not yet returned to the flow-control window.
  size_t unforwarded_bytes_ = 0;                // Delivered, but not released by the inner call.
  bool message_delivered_ = false;              // The inner call has received a message.
  bool client_half_closed_ = false;             // The client has finished sending.
  bool half_close_delivered_ = false;           // The inner call has seen the half-close.
  SlowClientTimer slow_client_timer_;
  bool is_throttled_ = false;

  std::string origin_;  // The Origin header, if any. The gateway has already validated it.
  bool has_inner_response_ = false;  // Until then, a proxy may replace the inner call's body.
  HeaderList inner_response_headers_;
  // Bytes at the front of the inner call's body that have already been converted to JSON.
  size_t converted_bytes_ = 0;
  std::string response_json_;
  absl::Status conversion_status_;
  MemoryShare response_memory_;
  JsonPrinter printer_{&environment_.codec, &method_, &response_memory_};
  bool headers_sent_ = false;
  bool finished_ = false;
};

// Messages up to this size take at most a millisecond to convert, so they are converted on the
// event loop. Larger messages are converted on a thread pool.
constexpr size_t kMaxInlineBytes = 4 << 10;

// Yield to the event loop after this many messages from one stream.
constexpr int kMaxMessagesPerIteration = 256;

constexpr char kMetadataPrefix[] = "grpc-metadata-";

// Translates the client's HTTP headers into request headers for the inner gRPC call, which executes
// the request.
HeaderList MakeInnerCallHeaders(absl::string_view method, const HeaderList& headers) {
  HeaderList result;
  for (size_t i = 0; i < headers.size(); ++i) {
    absl::string_view name = headers.name(i);
    if (name == "grpc-encoding") continue;  // The inner call never gets compressed messages.
    // Only a proxy may set the client identity header (kClientKey), so drop any such header that
    // the client passes as metadata.
    if (absl::ConsumePrefix(&name, kMetadataPrefix) && name == kClientKey) continue;
    result.Add(name, name == ":path" ? method : headers.value(i));
  }
  return result;
}

// Base64 adds a third to a value, and field names multiply the size of a small pair.
size_t EstimateJsonBytes(size_t message_bytes) {
  constexpr size_t kMaxSpareBytes = 24 << 20;
  return message_bytes / 3 * 4 + std::min(3 * message_bytes, kMaxSpareBytes);
}

constexpr absl::Duration kResponseMemoryPollInterval = absl::Milliseconds(20);

absl::Status ParseTrailerStatus(const HeaderList& trailers) {
  const auto code = ParseGrpcStatus(trailers.Get("grpc-status"));
  return {code.value_or(absl::StatusCode::kUnknown), PercentDecode(trailers.Get("grpc-message"))};
}

JsonCall::JsonCall(JsonCallEnvironment* environment,
                   const google::protobuf::MethodDescriptor& method, InnerCallFactory factory,
                   const GrpcCallArgs& args)
    : environment_(*environment),
      method_(method),
      factory_(std::move(factory)),
      connection_(args.connection),
      splitter_(args.limits.max_decoding_overhead / kFieldOverheadBytes),
      request_memory_(args.limits.request_budget, IdentifyClient(args.headers, connection_),
                      kMinChargedRequestBytes),
      slow_client_timer_(&connection_->loop(), this),
      response_memory_(args.limits.response_budget, request_memory_.client(),
                       kMinChargedResponseBytes) {}

// --- Request -------------------------------------------------------------------------------------

void JsonCall::OnHeaders(HeaderList&& headers, bool end_stream) {
  const std::string path = absl::StrCat("/", method_.service()->full_name(), "/", method_.name());
  HeaderList request = MakeInnerCallHeaders(path, headers);
  origin_ = std::string(headers.Get("origin"));
  InnerCall call = std::exchange(factory_, nullptr)(request, this);
  inner_call_ = call.local;
  is_write_ = call.is_write;
  inner_stream_ = call.exchange->stream();
  connection_->Adopt(std::move(call.exchange));
  inner_stream_->OnHeaders(std::move(request), /*end_stream=*/false);
  SyncClientIdentity();
  if (end_stream) OnEnd(HeaderList());
}

void JsonCall::OnRequestResumed() {
  SyncClientIdentity();
  ChargeRequestMemory();
  ScheduleProcessing();
}

void JsonCall::Release(Http2Stream*, size_t bytes) {
  const bool was_backlogged = is_backlogged();
  unforwarded_bytes_ -= bytes;
  if (was_backlogged && !is_backlogged() && inner_call_ == nullptr) ScheduleProcessing();
}

void JsonCall::SyncClientIdentity() {
  if (inner_call_ == nullptr) return;
  request_memory_.Reassign(inner_call_->client());
  response_memory_.Reassign(inner_call_->client());
}

void JsonCall::OnData(absl::string_view bytes) {
  unreleased_bytes_ += bytes.size();
  const bool wants_data = !finished_ && inner_wants_messages() && expects_message();
  if (wants_data && splitter_.buffered_bytes() == 0) slow_client_timer_.RestartWait();
  if (wants_data) {
    slow_client_timer_.OnReceived(bytes.size());
    splitter_.Add(bytes);
  }
  ChargeRequestMemory();
  ProcessRequest();
  ThrottleUpload();
}

// The length of the request may be unknown, so its turn covers the largest message.
void JsonCall::ThrottleUpload() {
  if (inner_call_ == nullptr) return;
  const bool is_receiving = !finished_ && !conversion_offloaded_ && expects_message();
  ThrottledUpload* const upload =
      is_receiving ? inner_call_->ThrottleFor(splitter_.buffered_bytes()) : nullptr;
  if (upload == nullptr) return EndThrottling();
  is_throttled_ = true;
  upload->OnPartialMessage(&connection_->session(), this, inner_call_->max_message_bytes(), [this] {
    slow_client_timer_.RestartWait();
    inner_call_->ExcuseDelay();
  });
}

void JsonCall::EndThrottling() {
  if (!std::exchange(is_throttled_, false)) return;
  inner_call_->EndThrottling();
  if (!client_stream_closed_) connection_->session().SetWindow(this, 0);
}

void JsonCall::OnEnd(HeaderList&&) {
  client_half_closed_ = true;
  ProcessRequest();
}

void JsonCall::ChargeRequestMemory() {
  if (conversion_offloaded_ || finished_) return;  // Flow control limits new data in the meantime.
  if (!inner_wants_messages()) return;
  const size_t buffered_bytes = splitter_.buffered_bytes();
  const size_t max_message_bytes = inner_call_ != nullptr ? inner_call_->max_message_bytes()
                                                          : environment_.limits.max_message_bytes;
  const size_t max_bytes = max_message_bytes / 2 * 3;  // Base64 adds a third.
  if (buffered_bytes > max_bytes) {
    connection_->RecordLimit(Limit::kRequestSize);
    Finish(MessageTooLargeError(buffered_bytes, max_bytes));
  } else if (!request_memory_.Resize(buffered_bytes)) {
    connection_->RecordLimit(Limit::kRequestMemory);
    Finish(environment_.limits.out_of_memory_error);
  } else if (!slow_client_timer_.is_monitoring()) {
    slow_client_timer_.Monitor(monitored_budget());
  }
}

void JsonCall::ProcessRequest() {
  for (int message_count = 0; !conversion_offloaded_ && !finished_ && !half_close_delivered_;
       ++message_count) {
    if (!inner_wants_messages() || (inner_call_ != nullptr && inner_call_->paused())) break;
    if (is_backlogged()) return;
    if (message_count == kMaxMessagesPerIteration) return ScheduleProcessing();
    absl::StatusOr<std::optional<std::string>> object = std::nullopt;
    if (expects_message()) object = splitter_.Next();
    if (!object.ok()) {
      if (splitter_.exceeds_limits()) connection_->RecordLimit(Limit::kRequestSize);
      Finish(object.status());
    } else if (object->has_value()) {
      const size_t json_bytes = (*object)->size();
      RunOrOffload(
          json_bytes, [this, json = **std::move(object)] { Parse(json); },
          [this] { DeliverMessage(); });
    } else if (client_half_closed_) {
      EndRequest();
    } else {
      break;
    }
  }
  if (conversion_offloaded_) return;
  request_memory_.Resize(splitter_.buffered_bytes());
  connection_->session().Release(this, std::exchange(unreleased_bytes_, 0));
}

void JsonCall::Parse(absl::string_view json) {
  parsed_message_ = environment_.codec.Parse(*method_.input_type(), json);
}

void JsonCall::DeliverMessage() {
  if (!parsed_message_.ok()) return Finish(parsed_message_.status());
  EndThrottling();
  message_delivered_ = true;
  std::string frame;
  AddGrpcPrefix(parsed_message_->size(), frame);
  frame.append(*parsed_message_);
  // Free the buffer, because a stream may stay open for days.
  std::string().swap(*parsed_message_);
  unforwarded_bytes_ += frame.size();
  inner_stream_->OnData(frame);
}

void JsonCall::EndRequest() {
  if (expects_message() && splitter_.buffered_bytes() > 0) {
    return Finish(absl::InvalidArgumentError("invalid JSON: unexpected end of input"));
  }
  if (!message_delivered_ && !method_.client_streaming()) {  // An empty body is an empty message.
    parsed_message_ = std::string();
    DeliverMessage();
  }
  half_close_delivered_ = true;
  inner_stream_->OnEnd(HeaderList());
}

// --- Response ------------------------------------------------------------------------------------

void JsonCall::SubmitResponse(const HeaderList& headers, Http2Stream*) {
  has_inner_response_ = true;
  for (size_t i = 0; i < headers.size(); ++i) {
    const absl::string_view name = headers.name(i);
    if (name != ":status" && name != "content-type")
      inner_response_headers_.Add(name, headers.value(i));
  }
  ScheduleProcessing();
}

void JsonCall::ScheduleProcessing(absl::Duration delay) {
  if (std::exchange(processing_scheduled_, true)) return;
  const auto process = [this] {
    processing_scheduled_ = false;
    if (client_stream_closed_) return MaybeDelete();
    ProcessRequest();
    ProcessResponse();
  };
  if (delay == absl::ZeroDuration()) return connection_->loop().Post(process);
  connection_->loop().AddTimer(delay, process);
}

// Without a reservation, many partly converted responses could exhaust the memory together. If the
// estimate exceeds even the whole budget, the actual size decides.
bool JsonCall::ReserveJsonMemory(absl::string_view frames) {
  const size_t bytes = printer_.buffered_bytes() + frames.size();
  return bytes <= kMinChargedResponseBytes / 2 ||
         response_memory_.Resize(EstimateJsonBytes(bytes)) ||
         response_memory_.budget()->used() == response_memory_.charged_bytes();
}

void JsonCall::ProcessResponse() {
  while (has_inner_response_ && !conversion_offloaded_ && !finished_ && body.unsent_size() == 0) {
    OutgoingBody& response = inner_stream_->body;
    if (headers_sent_ && converted_bytes_ > 0) {  // The JSON has been sent.
      const size_t sent_bytes = std::exchange(converted_bytes_, 0);
      response.MarkSent(sent_bytes);
      response_memory_.Resize(printer_.buffered_bytes());
      inner_stream_->OnSent(sent_bytes);
    }
    const absl::string_view frames = response.unsent_bytes().substr(converted_bytes_);
    if (frames.empty()) {
      if (!response.ended()) return;
      const HeaderList& trailers =
          response.trailers().empty() ? inner_response_headers_ : response.trailers();
      return Finish(ParseTrailerStatus(trailers), trailers);
    }
    if (!ReserveJsonMemory(frames)) {
      if (inner_call_ != nullptr) inner_call_->ExcuseDelay();
      return ScheduleProcessing(kResponseMemoryPollInterval);
    }
    printer_.Add(frames);
    RunOrOffload(
        printer_.buffered_bytes(), [this] { conversion_status_ = printer_.Print(response_json_); },
        [this, bytes = frames.size()] { SendJson(bytes); });
  }
}

void JsonCall::SendJson(size_t frame_bytes) {
  if (absl::IsResourceExhausted(conversion_status_)) connection_->RecordLimit(Limit::kResponseSize);
  if (!conversion_status_.ok()) return Finish(conversion_status_);
  response_memory_.Resize(response_json_.size() + printer_.buffered_bytes());
  converted_bytes_ += frame_bytes;
  // A unary response that arrives in one piece is buffered until its status is known.
  if (!method_.server_streaming() && !headers_sent_ && !printer_.is_mid_message()) return;
  body.Append(std::exchange(response_json_, {}));
  slow_client_timer_.RestartWait();
  slow_client_timer_.Monitor(monitored_budget());
  Respond(200);
}

void JsonCall::Finish(absl::Status status, HeaderList trailers) {
  finished_ = true;
  EndThrottling();
  CloseInnerCall();  // Free the inner call's memory now; the client may be slow to read.
  const bool can_append_error = method_.server_streaming() && conversion_status_.ok();
  const bool is_incomplete = printer_.is_mid_message() || (!status.ok() && !can_append_error);
  if (headers_sent_ && is_incomplete)
    return connection_->session().Reset(this, NGHTTP2_PROTOCOL_ERROR);
  // If there is no memory for the response to a write, the client must not see a rejection.
  if (is_write_ && absl::IsResourceExhausted(status) && trailers.empty() && half_close_delivered_)
    status = absl::UnavailableError(status.message());
  if (!status.ok()) {
    response_json_ = method_.server_streaming() ? GatewayStreamError(status) : GatewayError(status);
    response_memory_.Resize(response_json_.size());
  }
  if (!status.ok() && trailers.empty()) {  // The error came from the gateway itself.
    rpc::Outcome outcome = rpc::OutcomeOf(status);
    outcome.fault = rpc::Fault::kClient;  // The conversion would fail on any node.
    const bool may_have_executed =
        half_close_delivered_ || (message_delivered_ && method_.client_streaming());
    outcome.execution = may_have_executed ? rpc::Execution::kUnknown : rpc::Execution::kNotExecuted;
    trailers.Add(rpc::kOutcomeKey, rpc::FormatOutcome(outcome));
  }
  // On failure, copy the trailers into the response headers. A proxy then sees the failure before
  // it has forwarded anything to the client, and can retry on another server.
  const HeaderList failure_headers = status.ok() ? HeaderList() : trailers;
  body.Append(std::exchange(response_json_, {}));
  body.End(std::move(trailers));
  slow_client_timer_.RestartWait();
  slow_client_timer_.Monitor(monitored_budget());
  Respond(HttpStatusFor(status.code()), failure_headers);
}

void JsonCall::Respond(int http_status, const HeaderList& extra_headers) {
  if (std::exchange(headers_sent_, true)) return connection_->session().Resume(this);
  HeaderList headers;
  headers.Add(":status", absl::StrCat(http_status));
  headers.Add("content-type", "application/json");
  if (const absl::string_view value = inner_response_headers_.Get(kOriginKey); !value.empty())
    headers.Add(kOriginKey, value, /*never_index=*/true);
  if (!origin_.empty()) headers.Add("access-control-allow-origin", origin_);
  headers.Append(extra_headers);
  connection_->session().SubmitResponse(headers, this);
}

// --- Slow clients --------------------------------------------------------------------------------

const MemoryBudget* JsonCall::monitored_budget() const {
  return (has_pending_response() ? response_memory_ : request_memory_).charged_budget();
}

SlowClientTimer::Transfer JsonCall::PendingTransfer() const {
  if (conversion_offloaded_) return {};  // The delay is not caused by the client.
  const MemoryShare& memory = has_pending_response() ? response_memory_ : request_memory_;
  return {.budget = monitored_budget(),
          .bytes = BytesForTimeout(memory.charged_bytes(), body.unsent_size())};
}

void JsonCall::EvictSlowClient() {
  connection_->RecordLimit(has_pending_response() ? Limit::kSlowReader : Limit::kSlowSender);
  if (has_pending_response()) return connection_->session().Reset(this, NGHTTP2_ENHANCE_YOUR_CALM);
  Finish(environment_.limits.out_of_memory_error);
}

void JsonCall::CheckStall(absl::Duration stall_timeout) {
  if (conversion_offloaded_ || client_stream_closed_) return;
  const size_t bytes = finished_
                           ? BytesForTimeout(response_memory_.charged_bytes(), body.unsent_size())
                           : splitter_.buffered_bytes();
  const absl::Duration timeout = TransferTimeout(bytes, stall_timeout);
  if (slow_client_timer_.elapsed() < timeout) return;
  if (finished_) {  // Until Finish() is called, the inner call detects slow readers.
    if (response_memory_.charged_bytes() > 0)
      return;  // The timer is already monitoring the budget.
    if (!response_memory_.Resize(kMinChargedResponseBytes)) return EvictSlowClient();
    slow_client_timer_.Monitor(monitored_budget());
  } else if (bytes > 0) {
    connection_->RecordLimit(Limit::kSlowSender);
    Finish(RequestTooSlowError(timeout));
  }
}

// --- Offloading and teardown ---------------------------------------------------------------------

void JsonCall::RunOrOffload(size_t bytes, const std::function<void()>& work,
                            const std::function<void()>& continuation) {
  if (bytes <= kMaxInlineBytes) {
    work();
    return continuation();
  }
  conversion_offloaded_ = environment_.conversion_pool.Post(
      request_memory_.client(), [this, work, continuation, loop = &connection_->loop()] {
        work();
        loop->Post([this, continuation] {
          conversion_offloaded_ = false;
          if (client_stream_closed_) return MaybeDelete();
          continuation();
          ProcessRequest();
          ProcessResponse();
        });
      });
  if (conversion_offloaded_) return;
  connection_->RecordLimit(Limit::kWorkQueue);
  Finish(environment_.limits.out_of_memory_error);
}

void JsonCall::CloseInnerCall() {
  if (Http2Stream* const inner_stream = std::exchange(inner_stream_, nullptr)) {
    inner_stream->OnClose({.code = inner_reset_code_, .reset_by_peer = true});
  }
}

void JsonCall::OnClose(const StreamEnd& end) {
  if (!end.reset_by_peer || end.code != NGHTTP2_CANCEL) inner_reset_code_ = NGHTTP2_NO_ERROR;
  client_stream_closed_ = true;
  EndThrottling();
  connection_->session().Release(this, std::exchange(unreleased_bytes_, 0));
  MaybeDelete();
}

void JsonCall::MaybeDelete() {
  if (conversion_offloaded_) return;
  CloseInnerCall();
  if (!processing_scheduled_) connection_->End(this);  // Deletes this.
}

constexpr int kConversionThreads = 2;
constexpr size_t kMaxQueuedConversions = 1 << 30;  // Each call has at most one.

std::unique_ptr<Exchange> Reject(ServerConnection* connection, int http_status,
                                 const absl::Status& status) {
  return RejectRequest(connection, {http_status, "application/json", GatewayError(status)});
}

// Responds to a CORS preflight request.
std::unique_ptr<Exchange> AllowPreflight(ServerConnection* connection, absl::string_view origin) {
  HttpResponse response;
  response.headers = {{"access-control-allow-origin", std::string(origin)},
                      {"access-control-allow-methods", "POST"},
                      {"access-control-allow-headers",
                       "accept, authorization, content-type, traceparent, tracestate"}};
  return std::make_unique<EndpointExchange>(connection, std::move(response));
}

}  // namespace

JsonGateway::JsonGateway(const GrpcServerLimits* limits, AllowedOrigins origins)
    : origins_(std::move(origins)),
      environment_{*limits, JsonCodec(),
                   FairPool("json", kConversionThreads, kMaxQueuedConversions)} {}

std::unique_ptr<Exchange> JsonGateway::Begin(const HeaderList& headers, absl::string_view path,
                                             ServerConnection* connection,
                                             const GrpcMethods& methods) {
  const auto found = methods.find(path);
  if (found == methods.end()) return Begin(headers, path, connection, InnerCallFactory());
  return Begin(
      headers, path, connection,
      [this, connection, &make = found->second](HeaderList& request, HttpSession* session) {
        std::unique_ptr<GrpcCall> call = make({request, connection, environment_.limits, session});
        GrpcCall* const local = call.get();
        return InnerCall{.exchange = std::move(call), .is_write = local->IsWrite(), .local = local};
      });
}

std::unique_ptr<Exchange> JsonGateway::Begin(const HeaderList& headers, absl::string_view path,
                                             ServerConnection* connection,
                                             InnerCallFactory factory) {
  const absl::string_view origin = headers.Get("origin");
  if (!origins_.Allows(headers)) {
    return Reject(
        connection, 403,
        absl::PermissionDeniedError(absl::StrCat("synod: requests from the origin '", origin,
                                                 "' are not allowed; see --cors")));
  }
  if (!origin.empty() && headers.Get(":method") == "OPTIONS") {
    return AllowPreflight(connection, origin);
  }
  if (path.empty()) return Reject(connection, 404, absl::NotFoundError("Not Found"));
  if (headers.Get(":method") != "POST") {
    return Reject(connection, 405, absl::UnimplementedError("Method Not Allowed"));
  }
  const auto* method = google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(
      absl::StrReplaceAll(path.substr(1), {{"/", "."}}));
  if (method == nullptr || factory == nullptr) {
    return Reject(connection, 501,
                  absl::UnimplementedError(absl::StrCat("synod: ", path, " is not implemented")));
  }
  return std::make_unique<JsonCall>(&environment_, *method, std::move(factory),
                                    GrpcCallArgs{headers, connection, environment_.limits});
}

}  // namespace synod
