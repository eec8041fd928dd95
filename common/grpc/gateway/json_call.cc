#include "common/grpc/gateway/json_call.h"

#include <limits>
#include <memory>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/grpc/decoded_size.h"
#include "common/grpc/gateway/gateway_errors.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/outcome.h"
#include "common/grpc/slow_clients.h"

namespace synod {
namespace {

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

absl::Status ParseTrailerStatus(const HeaderList& trailers) {
  const auto code = ParseGrpcStatus(trailers.Get("grpc-status"));
  return {code.value_or(absl::StatusCode::kUnknown), PercentDecode(trailers.Get("grpc-message"))};
}

}  // namespace

JsonCall::JsonCall(JsonCallEnvironment* environment,
                   const google::protobuf::MethodDescriptor& method,
                   const GrpcMethods::mapped_type& factory, const GrpcCallArgs& args)
    : environment_(*environment),
      method_(method),
      factory_(factory),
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
  std::unique_ptr<GrpcCall> call = factory_({request, connection_, environment_.limits, this});
  inner_call_ = call.get();
  inner_stream_ = static_cast<Exchange*>(inner_call_)->stream();
  connection_->Adopt(std::move(call));
  inner_stream_->OnHeaders(std::move(request), /*end_stream=*/false);
  SyncClientIdentity();
  if (end_stream) OnEnd(HeaderList());
}

void JsonCall::OnRequestResumed() {
  SyncClientIdentity();
  ChargeRequestMemory();
  ScheduleProcessing();
}

void JsonCall::SyncClientIdentity() {
  request_memory_.Reassign(inner_call_->client());
  response_memory_.Reassign(inner_call_->client());
}

void JsonCall::OnData(absl::string_view bytes) {
  unreleased_bytes_ += bytes.size();
  const bool wants_data = !finished_ && inner_call_->wants_messages() && expects_message();
  if (wants_data && splitter_.buffered_bytes() == 0) slow_client_timer_.RestartWait();
  if (wants_data) splitter_.Add(bytes);
  ChargeRequestMemory();
  ProcessRequest();
}

void JsonCall::OnEnd(HeaderList&&) {
  client_half_closed_ = true;
  ProcessRequest();
}

void JsonCall::ChargeRequestMemory() {
  if (conversion_offloaded_ || finished_) return;  // Flow control limits new data in the meantime.
  if (!inner_call_->wants_messages()) return;
  const size_t buffered_bytes = splitter_.buffered_bytes();
  const size_t max_bytes = inner_call_->max_message_bytes() / 2 * 3;  // Base64 adds a third.
  if (buffered_bytes > max_bytes) {
    Finish(absl::ResourceExhaustedError(absl::StrCat("grpc: received message larger than max (",
                                                     buffered_bytes, " vs. ", max_bytes, ")")));
  } else if (!request_memory_.Resize(buffered_bytes)) {
    Finish(environment_.limits.out_of_memory_error);
  } else if (!slow_client_timer_.is_monitoring()) {
    slow_client_timer_.Monitor(monitored_budget());
  }
}

void JsonCall::ProcessRequest() {
  for (int message_count = 0; !conversion_offloaded_ && !finished_ && !half_close_delivered_;
       ++message_count) {
    if (inner_call_->paused() || !inner_call_->wants_messages()) break;
    if (message_count == kMaxMessagesPerIteration) return ScheduleProcessing();
    absl::StatusOr<std::optional<std::string>> object = std::nullopt;
    if (expects_message()) object = splitter_.Next();
    if (!object.ok()) {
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
  message_delivered_ = true;
  std::string frame;
  AddGrpcPrefix(parsed_message_->size(), frame);
  frame.append(*parsed_message_);
  std::string().swap(
      *parsed_message_);  // Free the buffer, because a stream may stay open for days.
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
  for (size_t i = 0; i < headers.size(); ++i) {
    const absl::string_view name = headers.name(i);
    if (name != ":status" && name != "content-type")
      inner_response_headers_.Add(name, headers.value(i));
  }
  ScheduleProcessing();
}

void JsonCall::ScheduleProcessing() {
  if (std::exchange(processing_scheduled_, true)) return;
  connection_->loop().Post([this] {
    processing_scheduled_ = false;
    if (client_stream_closed_) return MaybeDelete();
    ProcessRequest();
    ProcessResponse();
  });
}

void JsonCall::ProcessResponse() {
  while (!conversion_offloaded_ && !finished_ && body.unsent_size() == 0) {
    OutgoingBody& response = inner_stream_->body;
    if (method_.server_streaming() && converted_bytes_ > 0) {  // The JSON has been sent.
      const size_t sent_bytes = std::exchange(converted_bytes_, 0);
      response.MarkSent(sent_bytes);
      response_memory_.Resize(0);
      inner_stream_->OnSent(sent_bytes);
    }
    absl::string_view frames = response.unsent_bytes().substr(converted_bytes_);
    if (frames.empty()) {
      if (!response.ended()) return;
      const HeaderList& trailers =
          response.trailers().empty() ? inner_response_headers_ : response.trailers();
      return Finish(ParseTrailerStatus(trailers), trailers);
    }
    if (!response.ended()) frames = frames_copy_ = std::string(frames);
    RunOrOffload(
        frames.size(), [this, frames] { ConvertToJson(frames); },
        [this, frames] { SendJson(frames.size()); });
  }
}

void JsonCall::ConvertToJson(absl::string_view frames) {
  const bool is_streaming = method_.server_streaming();
  GrpcMessageReader reader(std::numeric_limits<size_t>::max());
  absl::Status print_status;
  const absl::Status read_status = reader.Read(frames, [&](absl::string_view message) {
    if (!print_status.ok()) return;
    if (is_streaming) response_json_ += "{\"result\":";
    print_status =
        environment_.codec.Print(*method_.output_type(), message, response_memory_, response_json_);
    if (is_streaming) response_json_ += "}\n";
  });
  conversion_status_ = read_status.ok() ? print_status : read_status;
  // Handlers send only whole messages, so a partial message is an error.
  if (conversion_status_.ok() && reader.buffered_bytes() > 0) {
    conversion_status_ =
        absl::InternalError("synod: failed to encode the response as JSON: truncated message");
  }
}

void JsonCall::SendJson(size_t frame_bytes) {
  if (!conversion_status_.ok()) return Finish(conversion_status_);
  converted_bytes_ += frame_bytes;
  if (!method_.server_streaming()) return;  // Buffer the JSON until the status is known.
  body.Append(std::exchange(response_json_, {}));
  slow_client_timer_.RestartWait();
  slow_client_timer_.Monitor(monitored_budget());
  Respond(200);
}

void JsonCall::Finish(absl::Status status, HeaderList trailers) {
  finished_ = true;
  CloseInnerCall();  // Free the inner call's memory now; the client may be slow to read.
  // If there is no memory for the response to a write, the client must not see a rejection.
  if (absl::IsResourceExhausted(status) && trailers.empty() && half_close_delivered_)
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
  if (!origin_.empty()) headers.Add("access-control-allow-origin", origin_);
  headers.Append(extra_headers);
  connection_->session().SubmitResponse(headers, this);
}

// --- Slow clients --------------------------------------------------------------------------------

const MemoryBudget* JsonCall::monitored_budget() const {
  if (has_pending_response()) {
    return response_memory_.charged_bytes() > 0 ? environment_.limits.response_budget : nullptr;
  }
  return request_memory_.charged_bytes() > 0 ? environment_.limits.request_budget : nullptr;
}

SlowClientTimer::Transfer JsonCall::PendingTransfer() const {
  if (conversion_offloaded_) return {};  // The delay is not caused by the client.
  const MemoryShare& memory = has_pending_response() ? response_memory_ : request_memory_;
  return {.budget = monitored_budget(),
          .bytes = BytesForTimeout(memory.charged_bytes(), body.unsent_size())};
}

void JsonCall::EvictSlowClient() {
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
    connection_->session().Reset(this, NGHTTP2_CANCEL);
  } else if (bytes > 0) {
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
  if (!conversion_offloaded_) Finish(environment_.limits.out_of_memory_error);
}

void JsonCall::CloseInnerCall() {
  if (Http2Stream* const inner_stream = std::exchange(inner_stream_, nullptr)) {
    inner_stream->OnClose({.code = inner_reset_code_, .reset_by_peer = true});
  }
}

void JsonCall::OnClose(const StreamEnd& end) {
  if (!end.reset_by_peer || end.code != NGHTTP2_CANCEL) inner_reset_code_ = NGHTTP2_NO_ERROR;
  client_stream_closed_ = true;
  connection_->session().Release(this, std::exchange(unreleased_bytes_, 0));
  MaybeDelete();
}

void JsonCall::MaybeDelete() {
  if (conversion_offloaded_) return;
  CloseInnerCall();
  if (!processing_scheduled_) connection_->End(this);  // Deletes this.
}

}  // namespace synod
