#include "common/grpc/server_call.h"

#include <arpa/inet.h>
#include <google/protobuf/message.h>
#include <google/protobuf/unknown_field_set.h>

#include <algorithm>

#include "absl/hash/hash.h"
#include "absl/strings/cord.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/check.h"
#include "common/base/escaping.h"
#include "common/grpc/decoded_size.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"

namespace synod {
namespace {

const HeaderList& ResponseHeaders() {
  static const auto& headers = *new HeaderList([] {
    HeaderList list;
    list.AddStatic(":status", "200");
    list.AddStatic("content-type", "application/grpc");
    return list;
  }());
  return headers;
}

// Error messages are truncated to this size, because clients reject oversized headers. An error
// message can be very long if it quotes the client's input.
constexpr size_t kMaxStatusMessageBytes = 4 << 10;

// Many responses share one connection, so a particular response can stall even though the client is
// reading quickly. A call is therefore exempt from eviction if its client reads from the connection
// at least this fast. The exemption expires eventually. Otherwise, a client could keep one response
// in memory forever by reading only the others.
constexpr size_t kFastReaderBytesPerSecond = 16 << 20;
constexpr absl::Duration kMaxFastReaderExemption = absl::Seconds(10);

// A stream that has not been read for this long may be evicted when memory runs short.
constexpr absl::Duration kMinReaderPause = absl::Seconds(3);

absl::Status UnparsableRequestError() {
  return absl::InvalidArgumentError("synod: the request cannot be parsed");
}

absl::Status DeadlineExceededStatus() {
  return absl::DeadlineExceededError("context deadline exceeded");
}

// Returns a serialized google.rpc.Status with the payloads of `status` as details. Returns an empty
// string if there are no details.
std::string EncodeDetails(const absl::Status& status, absl::string_view text) {
  google::protobuf::UnknownFieldSet fields;
  status.ForEachPayload([&](absl::string_view type_url, const absl::Cord& payload) {
    if (type_url == rpc::kOutcomePayload || absl::StartsWith(type_url, rpc::kTrailerPayloadPrefix))
      return;
    google::protobuf::UnknownFieldSet any;
    any.AddLengthDelimited(1, std::string(type_url));
    any.AddLengthDelimited(2, std::string(payload));
    std::string detail;
    SYNOD_CHECK(any.SerializeToString(&detail));
    fields.AddLengthDelimited(3, detail);  // Field 3 is Status.details.
  });
  std::string bytes;
  if (fields.empty()) return bytes;
  fields.AddVarint(1, static_cast<uint64_t>(status.raw_code()));
  fields.AddLengthDelimited(2, std::string(text));
  SYNOD_CHECK(fields.SerializeToString(&bytes));
  return bytes;
}

void AddStatus(const absl::Status& status, HeaderList& trailers) {
  if (status.ok()) return trailers.AddStatic("grpc-status", "0");
  trailers.AddStatic("grpc-status", absl::StrCat(status.raw_code()));
  trailers.Add(rpc::kOutcomeKey, rpc::FormatOutcome(rpc::OutcomeOf(status)));
  status.ForEachPayload([&](absl::string_view key, const absl::Cord& value) {
    if (absl::ConsumePrefix(&key, rpc::kTrailerPayloadPrefix) && !value.empty())
      trailers.Add(key, std::string(value));
  });
  const absl::string_view text = status.message().substr(0, kMaxStatusMessageBytes);
  if (!text.empty()) trailers.Add("grpc-message", PercentEncode(text));
  const std::string details = EncodeDetails(status, text);
  if (!details.empty()) trailers.Add("grpc-status-details-bin", absl::Base64Escape(details));
}

}  // namespace

ClientId IdentifyClient(const HeaderList& headers, const ServerConnection* connection) {
  ClientId client{.principal = absl::HashOf(connection->host()),
                  .connection = absl::HashOf(connection)};
  const absl::string_view proxied_client = headers.Get(kClientKey);
  if (!proxied_client.empty()) {
    client.proxied_host = absl::HashOf(proxied_client.substr(0, proxied_client.find('/')));
    client.proxied_connection = absl::HashOf(proxied_client);
  }
  return client;
}

std::string ProxiedAddress(absl::string_view client) {
  const std::string host(client.substr(0, client.find('/')));
  const std::string ipv6(absl::StripSuffix(absl::StripPrefix(host, "["), "]"));
  in6_addr address;
  const bool is_address = inet_pton(AF_INET, host.c_str(), &address) == 1 ||
                          inet_pton(AF_INET6, ipv6.c_str(), &address) == 1;
  return is_address ? host : "";
}

GrpcCall::GrpcCall(const GrpcCallArgs& args)
    : connection_(args.connection),
      session_(args.session != nullptr ? args.session : &connection_->session()),
      limits_(args.limits),
      timeout_(
          ParseGrpcTimeout(args.headers.Get("grpc-timeout")).value_or(absl::InfiniteDuration())),
      deadline_(connection_->loop().now() + timeout_),
      reader_(args.limits.max_message_bytes, args.limits.max_compression_ratio),
      request_memory_(limits_.request_budget, IdentifyClient(args.headers, connection_),
                      kMinChargedRequestBytes),
      slow_client_timer_(&connection_->loop(), this) {}

GrpcCall::~GrpcCall() {
  if (deadline_timer_) connection_->loop().CancelTimer(*deadline_timer_);
}

void GrpcCall::RecordStatsIn(GrpcMethodStats* stats) {
  stats_ = stats;
  ++stats_->started;
}

void GrpcCall::RecordStatus(absl::StatusCode code) {
  if (stats_ == nullptr || status_recorded_.exchange(true)) return;
  ++stats_->handled[static_cast<size_t>(code)];
}

void GrpcCall::Finish(const absl::Status& status, HeaderList trailers, std::string message) {
  // Every error tells the client whether the call was executed. The outcome that the handler
  // attached to `status` is trusted only if the handler waited for the whole request. A streaming
  // handler may have acted on earlier messages before it failed.
  const bool use_handler_outcome = status.ok() || (dispatched() && AwaitsWholeRequest());
  AddStatus(use_handler_outcome ? status : WithInferredOutcome(status), trailers);
  RecordStatus(status.code());
  EnqueueOutput(std::move(message), std::move(trailers));
}

absl::Status GrpcCall::WithInferredOutcome(const absl::Status& status) const {
  return rpc::WithExecution(status,
                            dispatched() ? rpc::Execution::kUnknown : rpc::Execution::kNotExecuted);
}

void GrpcCall::SendHeaders(const HeaderList& metadata) {
  headers_sent_ = true;
  HeaderList headers = ResponseHeaders();
  headers.Append(metadata);
  session_->SubmitResponse(headers, this);
}

void GrpcCall::Send(std::string messages) {
  EnqueueOutput(std::move(messages), std::nullopt);
}

void GrpcCall::Send(ByteQueue messages) {
  EnqueueOutput(std::move(messages), std::nullopt);
}

template <class Bytes>
void GrpcCall::EnqueueOutput(Bytes&& messages, std::optional<HeaderList> trailers) {
  EventLoop& loop = connection_->loop();
  const bool on_loop_thread = loop.IsInLoopThread();
  {
    absl::MutexLock lock(&mutex_);
    outbox_.messages.Append(std::forward<Bytes>(messages));
    if (trailers.has_value()) outbox_.trailers = std::move(trailers);
    if (std::exchange(outbox_.flush_scheduled, true)) return;
  }
  if (on_loop_thread) return FlushOutbox();
  loop.Post([this] { FlushOutbox(); });
}

void GrpcCall::FlushOutbox() {
  Outbox pending_output;
  {
    absl::MutexLock lock(&mutex_);
    pending_output.messages = std::move(outbox_.messages);
    pending_output.trailers.swap(outbox_.trailers);
    outbox_.flush_scheduled = false;
  }
  const bool is_final = pending_output.trailers.has_value();
  finished_ = is_final;
  if (!stream_closed_ && !trailers_sent_)
    Respond(std::move(pending_output.messages), std::move(pending_output.trailers));
  // Defer deletion, because another method of this object may still be on the stack.
  if (is_final && stream_closed_) connection_->loop().Post([this] { connection_->End(this); });
}

void GrpcCall::Respond(ByteQueue&& messages, std::optional<HeaderList> trailers) {
  trailers_sent_ = trailers.has_value();
  upload_.reset();
  if (trailers_sent_ && mid_message_.load()) return AbandonResponse();
  if (stats_ != nullptr) stats_->sent_bytes += messages.size();
  if (unsent_size() == 0 || trailers_sent_) {
    slow_client_timer_.RestartWait();
    unsent_bytes_at_wait_start_ = unsent_size() + messages.size();
    bytes_written_at_wait_start_ = session_->bytes_written();
  }
  if (stalled_reader_budget_ == nullptr &&
      unsent_bytes_at_wait_start_ >= kMinChargedResponseBytes) {
    if (trailers_sent_) {
      slow_client_timer_.Monitor(limits_.response_budget);
    } else if (AwaitsWholeRequest() && !slow_client_timer_.is_monitoring()) {
      slow_client_timer_.Monitor(UnreadMessagesBudget());
    }
  }
  if (!headers_sent_ && !messages.empty() && !origin_.empty()) {
    HeaderList metadata;
    metadata.Add(kOriginKey, origin_, /*never_index=*/true);
    SendHeaders(metadata);
  }
  if (headers_sent_) {
    body.Append(std::move(messages));
    if (trailers.has_value()) body.End(*std::move(trailers));
    return session_->Resume(this);
  }
  headers_sent_ = true;
  if (messages.empty() && trailers.has_value()) {  // Trailers-Only response.
    HeaderList headers = ResponseHeaders();
    headers.Append(*trailers);
    body.End(HeaderList());
    return session_->SubmitResponse(headers, this);
  }
  body.Append(std::move(messages));
  if (trailers.has_value()) body.End(*std::move(trailers));
  session_->SubmitResponse(ResponseHeaders(), this);
}

void GrpcCall::AbortWithStatus(const absl::Status& status, HeaderList trailers) {
  if (!trailers_sent_ && !stream_closed_) {
    AddStatus(WithInferredOutcome(status), trailers);
    RecordStatus(status.code());
    Respond(ByteQueue(), std::move(trailers));
  }
  Cancel();
}

SlowClientTimer::Transfer GrpcCall::PendingTransfer() const {
  if (stalled_reader_budget_ != nullptr) return {.budget = stalled_reader_budget_};
  // A response that is sent in parts may be of any size, so its reader only has to make progress.
  if (!trailers_sent_ && half_closed_ && AwaitsWholeRequest() && unsent_size() > 0)
    return {.budget = UnreadMessagesBudget(), .exempt = !HasReaderPaused()};
  if (!trailers_sent_) {
    if (half_closed_ || request_memory_.charged_bytes() == 0) return {};
    return {.budget = limits_.request_budget, .bytes = request_memory_.charged_bytes()};
  }
  const size_t bytes = BytesForTimeout(unsent_bytes_at_wait_start_, unsent_size());
  if (bytes < kMinChargedResponseBytes) return {};
  const absl::Duration elapsed = slow_client_timer_.elapsed();
  const bool is_fast_reader =
      elapsed < kMaxFastReaderExemption &&
      static_cast<double>(session_->bytes_written() - bytes_written_at_wait_start_) >=
          absl::ToDoubleSeconds(elapsed) * kFastReaderBytesPerSecond;
  return {.budget = limits_.response_budget, .bytes = bytes, .exempt = is_fast_reader};
}

void GrpcCall::EvictSlowClient() {
  const bool is_reader = trailers_sent_ || half_closed_ || stalled_reader_budget_ != nullptr;
  RecordLimit(is_reader ? Limit::kSlowReader : Limit::kSlowSender);
  if (!is_reader) return AbortWithStatus(limits_.out_of_memory_error);
  AbandonResponse();
}

const absl::Status& GrpcCall::OutOfMemoryError() const {
  RecordLimit(Limit::kRequestMemory);
  return limits_.out_of_memory_error;
}

void GrpcCall::AbandonResponse() {
  // Clients report REFUSED_STREAM as UNAVAILABLE and repeat the call. They report PROTOCOL_ERROR as
  // INTERNAL, and unlike INTERNAL_ERROR, it does not make a balancer blame this server.
  session_->Reset(this, IsWrite() ? NGHTTP2_PROTOCOL_ERROR : NGHTTP2_REFUSED_STREAM);
}

bool GrpcCall::HasReaderPaused() const {
  const absl::Duration since_last_send = connection_->loop().now() - last_send_time_;
  return std::min(slow_client_timer_.elapsed(), since_last_send) >= kMinReaderPause;
}

void GrpcCall::OnReaderStalled() {
  if (stalled_reader_budget_ != nullptr) return;
  stalled_reader_budget_ = UnreadMessagesBudget();
  if (stalled_reader_budget_ == nullptr && trailers_sent_) {
    stalled_reader_budget_ = limits_.response_budget;
    stalled_response_memory_ = std::make_unique<MemoryShare>(limits_.response_budget, client());
    if (limits_.response_budget == nullptr ||
        !stalled_response_memory_->Resize(std::min(unsent_size(), kMinChargedResponseBytes)))
      return EvictSlowClient();
  }
  if (stalled_reader_budget_ != nullptr) slow_client_timer_.Monitor(stalled_reader_budget_);
}

void GrpcCall::Cancel() {
  if (finished_ || cancelled_.exchange(true, std::memory_order_relaxed)) return;
  if (!paused_) OnCancel();
}

void GrpcCall::ResumeRequest(absl::FunctionRef<void()> on_resume) {
  paused_ = false;
  const std::string bytes = std::exchange(paused_input_, {});
  request_memory_.Resize(0);
  if (cancelled()) return OnCancel();
  on_resume();
  if (wants_messages()) ReadMessages(bytes);
  if (half_closed_) OnEnd(HeaderList());
  session_->OnRequestResumed();
}

absl::StatusOr<size_t> GrpcCall::Decode(absl::string_view bytes,
                                        google::protobuf::Message& message) {
  const std::optional<size_t> overhead =
      DecodingOverhead(*message.GetDescriptor(), bytes, MaxDecodingOverhead());
  if (overhead.has_value()) {
    if (*overhead > MaxDecodingOverhead()) {
      RecordLimit(Limit::kRequestSize);
      return TooManyFieldsError();
    }
    const size_t total_bytes = bytes.size() + *overhead;
    const size_t growth = total_bytes - std::min(total_bytes, reader_.current_frame().size());
    if (ThrottledUpload* upload = ThrottleFor(growth); upload && !upload->AdmitDecoding(growth)) {
      paused_ = true;
      paused_input_ = std::string(reader_.current_frame());
      retained_bytes_ -= bytes.size();
      AwaitDecodingTurn(growth);
      return 0;
    }
    // If the handler retains its messages, retained_bytes_ already includes the size of `bytes`.
    const size_t needed_bytes = AwaitsWholeRequest() ? retained_bytes_ + *overhead : total_bytes;
    if (!request_memory_.Resize(needed_bytes)) return OutOfMemoryError();
    if (AwaitsWholeRequest()) retained_bytes_ = needed_bytes;
    if (message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return total_bytes;
  }
  return UnparsableRequestError();
}

absl::Status GrpcCall::TooManyFieldsError() const {
  return absl::InvalidArgumentError(
      absl::StrCat("synod: the request has too many fields; decoding it would take more than ",
                   MaxDecodingOverhead() >> 10, " KiB"));
}

void GrpcCall::Abort(absl::string_view) {
  AbortWithStatus(limits_.shutdown_error);
}

void GrpcCall::CheckStall(absl::Duration stall_timeout) {
  if (!trailers_sent_ && connection_->loop().now() >= deadline_)
    return AbortWithStatus(DeadlineExceededStatus());
  const bool is_receiving_request =
      !half_closed_ && (AwaitsWholeRequest() || reader_.buffered_bytes() > 0);
  const size_t bytes = unsent_size() > 0
                           ? BytesForTimeout(unsent_bytes_at_wait_start_, unsent_size())
                           : retained_bytes_ + reader_.buffered_bytes();
  const absl::Duration transfer_timeout = TransferTimeout(bytes, stall_timeout);
  if (stream_closed_) return;
  const bool has_timed_out = slow_client_timer_.elapsed() >= transfer_timeout;
  const bool is_paused_stream = !trailers_sent_ && HasReaderPaused();
  const bool awaits_reader = trailers_sent_ || unsent_size() > 0;
  if (awaits_reader && (has_timed_out || is_paused_stream)) OnReaderStalled();
  if (has_timed_out && !trailers_sent_ && is_receiving_request) {
    RecordLimit(Limit::kSlowSender);
    AbortWithStatus(RequestTooSlowError(transfer_timeout));
  }
}

void GrpcCall::OnHeaders(HeaderList&& headers, bool end_stream) {
  headers_ = std::move(headers);
  const absl::string_view encoding = headers_.Get("grpc-encoding");
  if (!reader_.SetEncoding(encoding)) {
    HeaderList trailers;
    trailers.Add("grpc-accept-encoding", "identity,gzip,deflate");
    return AbortWithStatus(absl::UnimplementedError(absl::StrCat(
                               "unsupported grpc-encoding '", encoding, "'; use gzip or deflate")),
                           std::move(trailers));
  }
  if (timeout_ < absl::InfiniteDuration() && !AwaitsWholeRequest()) {
    deadline_timer_ = connection_->loop().AddTimer(
        timeout_, [this] { AbortWithStatus(DeadlineExceededStatus()); });
  }
  OnStart();
  if (end_stream) OnEnd(HeaderList());
}

void GrpcCall::OnData(absl::string_view bytes) {
  session_->Release(this, bytes.size());
  if (stats_ != nullptr) stats_->received_bytes += bytes.size();
  if (!wants_messages()) return;
  if (!paused_) return ReadMessages(bytes);
  if (paused_input_.size() + bytes.size() > kGrpcPrefixBytes + max_message_bytes()) {
    return AbortWithStatus(OutOfMemoryError());
  }
  paused_input_.append(bytes.data(), bytes.size());
  if (!request_memory_.Resize(paused_input_.capacity())) AbortWithStatus(OutOfMemoryError());
}

void GrpcCall::ReadMessages(absl::string_view bytes) {
  if (!AwaitsWholeRequest() && reader_.buffered_bytes() == 0) slow_client_timer_.RestartWait();
  slow_client_timer_.OnReceived(bytes.size());
  bool memory_reserved = true;
  bool has_extra_message = false;
  const size_t old_decompressed_bytes = reader_.decompressed_bytes();
  const absl::Status status = reader_.Read(bytes, [&](absl::string_view message) {
    has_extra_message = paused_;
    if (has_extra_message) return;
    memory_reserved = memory_reserved && request_memory_.Resize(retained_bytes_ + message.size());
    if (!memory_reserved || trailers_sent_ || cancelled()) return;
    if (AwaitsWholeRequest()) {
      retained_bytes_ += message.size();
    } else {
      dispatched_.store(true, std::memory_order_relaxed);
      // Restart the timeout for the next message.
      if (unsent_size() == 0) slow_client_timer_.RestartWait();
    }
    OnMessage(message);
  });
  if (reader_.decompressed_bytes() > old_decompressed_bytes)
    session_->OnDecompressed(reader_.decompressed_bytes() - old_decompressed_bytes);
  if (absl::IsResourceExhausted(status)) RecordLimit(Limit::kRequestSize);
  if (!status.ok()) return AbortWithStatus(status);
  if (paused_ && (has_extra_message || reader_.buffered_bytes() > 0))
    return AbortWithStatus(UnparsableRequestError());
  if (!memory_reserved ||
      !request_memory_.Resize(retained_bytes_ + reader_.buffered_bytes() + paused_input_.size()))
    return AbortWithStatus(OutOfMemoryError());
  if (request_memory_.charged_bytes() > 0 && !slow_client_timer_.is_monitoring())
    slow_client_timer_.Monitor(trailers_sent_ ? limits_.response_budget : limits_.request_budget);
  if (ThrottledUpload* upload = ThrottleFor(reader_.announced_bytes())) {
    upload->OnPartialMessage(session_, this, reader_.announced_bytes(), [this] { ExcuseDelay(); });
  } else {
    EndThrottling();
  }
}

ThrottledUpload* GrpcCall::ThrottleFor(size_t bytes) {
  if (bytes <= UploadThrottle::kNarrowWindowBytes || limits_.upload_throttle == nullptr ||
      !AwaitsWholeRequest() || !wants_messages())
    return nullptr;
  if (upload_ == nullptr) {
    upload_ =
        std::make_unique<ThrottledUpload>(limits_.upload_throttle, &connection_->loop(), client());
  }
  return upload_.get();
}

// The timer needs no cancellation, because a paused call cannot finish.
void GrpcCall::AwaitDecodingTurn(size_t bytes) {
  connection_->loop().AddTimer(UploadThrottle::kRetryInterval, [this, bytes] {
    ExcuseDelay();
    if (wants_messages() && !upload_->AdmitDecoding(bytes)) return AwaitDecodingTurn(bytes);
    reader_.ForgetCompressionRatio();
    ResumeRequest([] {});
  });
}

void GrpcCall::OnEnd(HeaderList&&) {
  half_closed_ = true;
  if (paused_ || !wants_messages()) return;
  if (reader_.buffered_bytes() > 0) {
    return AbortWithStatus(
        absl::InvalidArgumentError("synod: the request cannot be parsed: truncated message"));
  }
  dispatched_.store(true, std::memory_order_relaxed);
  OnHalfClose();
}

void GrpcCall::OnHeadersTooLarge() {
  AbortWithStatus(
      absl::ResourceExhaustedError("request headers are too large; send less metadata"));
}

void GrpcCall::OnSent(size_t) {
  last_send_time_ = connection_->loop().now();
  if (body.unsent_size() > 0 || trailers_sent_) return;
  if (stalled_reader_budget_ != nullptr) {
    stalled_reader_budget_ = nullptr;
    slow_client_timer_.Monitor(nullptr);
  }
  OnAllSent();
}

void GrpcCall::OnSendComplete() {
  // Stop the client from sending the rest of the request (RFC 9113, section 8.1).
  if (!half_closed_) session_->Reset(this, NGHTTP2_NO_ERROR);
}

void GrpcCall::OnClose(const StreamEnd& end) {
  stream_closed_ = true;
  EndThrottling();
  session_ = &connection_->session();            // A JSON gateway session may be deleted first.
  if (finished_) return connection_->End(this);  // Deletes this.
  cancelled_explicitly_ = end.reset_by_peer && end.code == NGHTTP2_CANCEL;
  if (end.connection_lost) OnConnectionLost(end.reason);
  Cancel();
}

}  // namespace synod
