#include "common/http/http1_session.h"

#include <sys/epoll.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/http/request_validation.h"

namespace synod {
namespace {

// Limits on buffered response bytes and on the size of one chunk.
constexpr size_t kMaxHttp1OutputBytes = 128 << 10;
constexpr size_t kChunkBytes = 32 << 10;
// Limit on buffered bytes of pipelined requests.
constexpr size_t kMaxPipelinedBytes = 64 << 10;

constexpr absl::string_view kContinueResponse = "HTTP/1.1 100 Continue\r\n\r\n";
constexpr absl::string_view kEndOfChunk = "\r\n";
constexpr absl::string_view kLastChunk = "0\r\n\r\n";

}  // namespace

Http1Session::Http1Session(EventLoop* loop, std::unique_ptr<Transport> transport,
                           const SessionOptions& options, Http2Session::Owner* owner)
    : loop_(loop),
      transport_(std::move(transport)),
      options_(options),
      owner_(owner),
      request_start_time_(loop->now()),
      last_write_time_(loop->now()) {}

void Http1Session::Start(absl::string_view initial_bytes) {
  epoll_interest_ = EPOLLIN;
  loop_->Add(transport_->fd(), epoll_interest_, this);
  input_ = std::string(initial_bytes);
  Parse();
}

// --- requests ------------------------------------------------------------------------------------

void Http1Session::ReadSome() {
  const absl::Span<char> buffer = loop_->read_buffer().Next();
  const IoResult result = transport_->Read(buffer);
  if (result.kind == IoResult::kClosed) return CloseConnection(result.error, /*by_peer=*/true);
  if (result.kind == IoResult::kWouldBlock || lingering_) return;
  input_.append(buffer.data(), result.bytes);
  Parse();
}

void Http1Session::Parse() {
  absl::string_view input = input_;
  // RFC 9112, section 2.2: ignore empty lines before the request line.
  while (request_.parser == nullptr &&
         (absl::ConsumePrefix(&input, "\r") || absl::ConsumePrefix(&input, "\n"))) {
  }
  if (request_.parser == nullptr && !input.empty()) {
    request_.parser = std::make_unique<Http1Parser>(options_.max_header_bytes);
    request_start_time_ = loop_->now();
  }
  while (!input.empty() && !request_.body_complete && !request_.response_complete &&
         !reset_pending_) {
    const absl::StatusOr<Http1Parser::Step> step = request_.parser->Parse(input);
    if (absl::IsResourceExhausted(step.status())) {
      owner_->OnLimit(Limit::kHeaderSize);
      SendError(431, step.status().message());
    } else if (!step.ok()) {
      SendError(400, absl::StrCat("malformed HTTP/1.1 request: ", step.status().message()));
    }
    if (!step.ok() || step->consumed == 0) break;
    input.remove_prefix(step->consumed);
    OnParsed(*step);
  }
  input_.erase(0, input_.size() - input.size());
  UpdateEpollInterest();
}

void Http1Session::OnParsed(const Http1Parser::Step& step) {
  if (step.head_ready) BeginRequest();
  if (request_.stream == nullptr) return;
  if (!step.body.empty()) {
    request_.unreleased_bytes += step.body.size();
    request_.stream->OnData(step.body);
  }
  request_.body_complete = step.request_done;
  if (request_.body_complete) request_.stream->OnEnd(HeaderList());
}

void Http1Session::BeginRequest() {
  request_.headers_complete = true;
  const Http1RequestHead& head = request_.parser->head();
  HeaderList headers;
  headers.Add(":method", head.method);
  headers.Add(":scheme", transport_->uses_tls() ? "https" : "http");
  headers.Add(":path", head.target);
  headers.Add(":authority", head.headers.Get("host"));
  for (size_t i = 0; i < head.headers.size(); ++i) {
    const absl::string_view name = head.headers.name(i);
    const absl::string_view value = head.headers.value(i);
    if (name == "host" || name == "expect" || IsHopByHopHeader(name)) continue;
    if (name != "te" || value == "trailers") headers.Add(name, value);
  }
  // Validate the headers by HTTP/2's rules, because the balancer forwards the request over HTTP/2.
  if (headers.wire_size() > options_.max_header_bytes) {
    owner_->OnLimit(Limit::kHeaderSize);
    return SendError(431, "request headers are too large");
  }
  if (!AreValidRequestHeaders(headers)) return SendError(400, "invalid request headers");
  request_.stream = owner_->OnNewStream(headers);
  if (request_.stream == nullptr) {
    return SendError(503, "server is not accepting new requests on this connection");
  }
  if (absl::EqualsIgnoreCase(head.headers.Get("expect"), "100-continue")) {
    output_.Append(kContinueResponse);
    ScheduleFlush();
  }
  request_.stream->OnHeaders(std::move(headers), /*end_stream=*/false);
}

void Http1Session::Release(Http2Stream* stream, size_t n) {
  if (closed() || stream != request_.stream) return;
  request_.unreleased_bytes -= n;
  UpdateEpollInterest();
}

size_t Http1Session::SetWindow(Http2Stream* stream, size_t bytes) {
  if (stream == request_.stream) request_.is_paused = bytes == kPausedWindow;
  UpdateEpollInterest();
  return bytes;
}

// --- responses -----------------------------------------------------------------------------------

void Http1Session::SubmitResponse(const HeaderList& headers, Http2Stream* stream) {
  if (closed() || stream != request_.stream) return;
  request_.response_headers = headers;
  ScheduleFlush();
}

void Http1Session::Resume(Http2Stream* stream) {
  if (!closed() && stream == request_.stream) ScheduleFlush();
}

void Http1Session::Reset(Http2Stream* stream, uint32_t) {
  if (closed() || stream != request_.stream || request_.response_complete) return;
  reset_pending_ = true;
  ScheduleFlush();
}

void Http1Session::SendError(int status, absl::string_view text) {
  if (request_.response_complete) return;
  close_after_response_ = true;
  if (request_.response_started) {  // It is too late to send an error response.
    reset_pending_ = true;
  } else {
    request_.response_complete = true;
    output_.Append(absl::StrCat("HTTP/1.1 ", status, " ", HttpReasonPhrase(status),
                                "\r\ncontent-type: text/plain; charset=utf-8\r\ncontent-length: ",
                                text.size() + 1, "\r\nconnection: close\r\n\r\n", text, "\n"));
  }
  ScheduleFlush();
}

void Http1Session::BufferResponseHeaders() {
  Request& request = request_;
  const HeaderList& headers = *request.response_headers;
  const OutgoingBody& body = request.stream->body;
  const bool is_http10 = request.parser->head().is_http10;
  close_after_response_ = close_after_response_ || is_http10 || !request.body_complete ||
                          !request.parser->head().keep_alive;
  int status = 0;
  if (!absl::SimpleAtoi(headers.Get(":status"), &status)) status = 500;
  std::string head = absl::StrCat("HTTP/1.1 ", status, " ", HttpReasonPhrase(status), "\r\n");
  for (size_t i = 0; i < headers.size(); ++i) {
    if (absl::StartsWith(headers.name(i), ":")) continue;
    absl::StrAppend(&head, headers.name(i), ": ", headers.value(i), "\r\n");
  }
  if (!headers.Has("content-length")) {
    request.chunked = !body.ended() && !is_http10;
    if (request.chunked) absl::StrAppend(&head, "transfer-encoding: chunked\r\n");
    if (body.ended()) absl::StrAppend(&head, "content-length: ", body.unsent_size(), "\r\n");
  }
  absl::StrAppend(&head, close_after_response_ ? "connection: close\r\n\r\n" : "\r\n");
  output_.Append(head);
  request.response_started = true;
}

void Http1Session::BufferResponse() {
  Request& request = request_;
  if (!request.response_headers || request.response_complete) return;
  if (!request.response_started) BufferResponseHeaders();
  Http2Stream& stream = *request.stream;
  while (output_.size() < kMaxHttp1OutputBytes && stream.body.unsent_size() > 0) {
    const size_t n = std::min(stream.body.unsent_size(), kChunkBytes);
    if (request.chunked) output_.Append(absl::StrCat(absl::Hex(n), "\r\n"));
    stream.body.Send(n, output_, /*may_share=*/false);
    if (request.chunked) output_.Append(kEndOfChunk);
    stream.OnSent(n);
  }
  if (stream.body.unsent_size() > 0 || !stream.body.ended()) return;
  if (request.chunked) output_.Append(kLastChunk);
  request.response_complete = true;
  stream.OnSendComplete();
}

bool Http1Session::WriteSome() {
  while (!output_.empty() && !write_blocked_) {
    const IoResult result = transport_->Write(output_);
    if (result.kind == IoResult::kClosed) {
      CloseConnection(result.error, /*by_peer=*/true);
      return false;
    }
    write_blocked_ = result.kind == IoResult::kWouldBlock;
    if (write_blocked_) break;
    last_write_time_ = loop_->now();
    output_.Consume(result.bytes);
  }
  return true;
}

void Http1Session::OnFlush() {
  if (closed()) return;
  if (reset_pending_) return CloseConnection("response aborted", /*by_peer=*/false);
  bool may_have_more_output = true;
  while (may_have_more_output && !write_blocked_) {
    BufferResponse();
    may_have_more_output = output_.size() >= kMaxHttp1OutputBytes;
    if (!WriteSome()) return;
  }
  if (request_.response_complete && output_.empty() && !lingering_) return EndRequest();
  UpdateEpollInterest();
}

void Http1Session::EndRequest() {
  Http2Stream* const stream = std::exchange(request_.stream, nullptr);
  if (stream != nullptr) stream->OnClose({});
  if (close_after_response_ && request_.body_complete)
    return CloseConnection("last response sent", /*by_peer=*/false);
  if (close_after_response_) {
    // Read and discard the rest of the request. Closing the socket with unread data would send a
    // TCP reset, which could make the client lose the response.
    lingering_ = true;
    transport_->ShutdownWrite();
    return UpdateEpollInterest();
  }
  request_ = Request();
  Parse();
}

// --- the connection ------------------------------------------------------------------------------

void Http1Session::OnEvents(uint32_t epoll_events) {
  if (closed()) return;
  if ((epoll_events & EPOLLOUT) != 0) {
    write_blocked_ = false;
    ScheduleFlush();
  }
  if ((epoll_events & ~static_cast<uint32_t>(EPOLLOUT)) != 0) ReadSome();
}

void Http1Session::UpdateEpollInterest() {
  if (closed()) return;
  const bool is_input_full = request_.is_paused ||
                             request_.unreleased_bytes >= options_.stream_window ||
                             input_.size() >= kMaxPipelinedBytes;
  const uint32_t events =
      (is_input_full && !lingering_ ? 0U : EPOLLIN) | (write_blocked_ ? EPOLLOUT : 0U);
  if (epoll_interest_ == events) return;
  epoll_interest_ = events;
  loop_->Modify(transport_->fd(), events, this);
}

void Http1Session::Drain() {
  if (closed()) return;
  close_after_response_ = true;
  const bool is_idle = !request_.headers_complete && !request_.response_complete;
  if (is_idle || lingering_) CloseConnection("server is shutting down", /*by_peer=*/false);
}

void Http1Session::CheckTimeouts(absl::Duration header_timeout, absl::Duration stall_timeout,
                                 bool allow_pause) {
  if (closed()) return;
  const MonotonicTime now = loop_->now();
  const bool reading_headers =
      !request_.headers_complete && !request_.response_complete && request_.parser != nullptr;
  const bool awaits_client = (write_blocked_ && !allow_pause) || lingering_;
  if (awaits_client && now - last_write_time_ >= stall_timeout) {
    if (write_blocked_) owner_->OnLimit(Limit::kUnresponsiveClient);
    CloseConnection("client is not reading", /*by_peer=*/false);
  } else if (reading_headers && now - request_start_time_ >= header_timeout) {
    owner_->OnLimit(Limit::kHeaderTimeout);
    SendError(408, "timed out reading request headers");
  }
}

void Http1Session::CloseConnection(absl::string_view reason, bool by_peer) {
  if (closed()) return;
  loop_->Remove(transport_->fd());
  transport_.reset();
  if (Http2Stream* const stream = std::exchange(request_.stream, nullptr)) {
    stream->OnClose({.code = NGHTTP2_INTERNAL_ERROR,
                     .connection_lost = true,
                     .closed_by_peer = by_peer,
                     .reason = std::string(reason)});
  }
  owner_->OnSessionClosed(reason);
}

}  // namespace synod
