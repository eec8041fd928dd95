#include "common/http/http1_session.h"

#include <sys/epoll.h>

#include <algorithm>
#include <array>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/http/request_validation.h"

namespace synod {
namespace {

constexpr size_t kHttp1ReadBytes = 64 << 10;
// What may wait for the socket, and what one chunk has at most.
constexpr size_t kOutputLimit = 128 << 10;
constexpr size_t kChunkBytes = 32 << 10;
// Of requests that follow before their turn.
constexpr size_t kMaxPipelinedBytes = 64 << 10;

constexpr absl::string_view kContinueResponse = "HTTP/1.1 100 Continue\r\n\r\n";
constexpr absl::string_view kEndOfChunk = "\r\n";
constexpr absl::string_view kLastChunk = "0\r\n\r\n";

}  // namespace

struct Http1Session::Callbacks {
  static Http1Session* Self(http_parser* parser) {
    return static_cast<Http1Session*>(parser->data);
  }

  static int OnText(http_parser* parser, std::string Request::*part, const char* at, size_t size) {
    Http1Session& self = *Self(parser);
    if (self.request_.headers_complete) return 0;  // a trailer
    self.request_.header_bytes += size;
    if (self.request_.header_bytes > self.options_.max_header_bytes) return 1;
    (self.request_.*part).append(at, size);
    return 0;
  }

  static http_parser_settings Make() {
    http_parser_settings settings;
    http_parser_settings_init(&settings);
    settings.on_url = [](http_parser* parser, const char* at, size_t size) {
      return OnText(parser, &Request::target, at, size);
    };
    settings.on_header_field = [](http_parser* parser, const char* at, size_t size) {
      if (Self(parser)->request_.in_value) Self(parser)->EndHeader();
      return OnText(parser, &Request::name, at, size);
    };
    settings.on_header_value = [](http_parser* parser, const char* at, size_t size) {
      Self(parser)->request_.in_value = !Self(parser)->request_.headers_complete;
      return OnText(parser, &Request::value, at, size);
    };
    settings.on_headers_complete = [](http_parser* parser) {
      parser->upgrade = 0;  // there is nothing to change to
      // Anything else but 0 would say something about the body.
      return Self(parser)->BeginRequest() ? 0 : -1;
    };
    settings.on_body = [](http_parser* parser, const char* at, size_t size) {
      Self(parser)->DeliverBody(absl::string_view(at, size));
      return 0;
    };
    settings.on_message_complete = [](http_parser* parser) {
      Request& request = Self(parser)->request_;
      request.complete = true;
      if (request.stream != nullptr) request.stream->OnEnd(HeaderList());
      http_parser_pause(parser, 1);
      return 0;
    };
    return settings;
  }
};

Http1Session::Http1Session(EventLoop* loop, std::unique_ptr<Transport> transport,
                           const SessionOptions& options, Http2Session::Owner* owner)
    : loop_(loop),
      transport_(std::move(transport)),
      options_(options),
      owner_(owner),
      request_start_(loop->now()),
      last_write_(loop->now()) {
  http_parser_init(&parser_, HTTP_REQUEST);
  parser_.data = this;
}

void Http1Session::Start(absl::string_view initial_bytes) {
  interest_ = EPOLLIN;
  loop_->Add(transport_->fd(), interest_, this);
  input_ = std::string(initial_bytes);
  Parse();
}

// --- requests ------------------------------------------------------------------------------------

void Http1Session::ReadSome() {
  static thread_local std::array<char, kHttp1ReadBytes> buffer;
  const IoResult result = transport_->Read(absl::MakeSpan(buffer));
  if (result.kind == IoResult::kClosed) return End(result.error, /*by_peer=*/true);
  if (result.kind == IoResult::kWouldBlock || lingering_) return;
  if (input_.empty() && !request_.headers_complete && request_.header_bytes == 0)
    request_start_ = loop_->now();
  input_.append(buffer.data(), result.bytes);
  Parse();
}

void Http1Session::Parse() {
  static const http_parser_settings kSettings = Callbacks::Make();
  while (!input_.empty() && !request_.complete && !request_.response_complete) {
    const size_t parsed = http_parser_execute(&parser_, &kSettings, input_.data(), input_.size());
    const http_errno error = HTTP_PARSER_ERRNO(&parser_);
    if (error == HPE_PAUSED) {
      http_parser_pause(&parser_, 0);
    } else if (error != HPE_OK) {
      if (request_.header_bytes > options_.max_header_bytes) {
        SendError(431, "request headers are too large");
      }
      SendError(400, "malformed request; expected HTTP/1.1 or HTTP/2");
      break;
    }
    input_.erase(0, parsed);
  }
  UpdateInterest();
}

void Http1Session::EndHeader() {
  Request& request = request_;
  request.in_value = false;
  const std::string name = absl::AsciiStrToLower(std::exchange(request.name, {}));
  const std::string value(absl::StripAsciiWhitespace(std::exchange(request.value, {})));
  if (name == "host") {
    request.host = value;
  } else if (name == "expect") {
    request.expects_continue = absl::EqualsIgnoreCase(value, "100-continue");
  } else if (!IsHopByHopHeader(name) && (name != "te" || value == "trailers")) {
    request.headers.Add(name, value);
  }
}

bool Http1Session::BeginRequest() {
  Request& request = request_;
  if (request.in_value) EndHeader();
  request.headers_complete = true;
  HeaderList headers;
  headers.Add(":method", http_method_str(static_cast<http_method>(parser_.method)));
  headers.Add(":scheme", transport_->uses_tls() ? "https" : "http");
  headers.Add(":path", request.target);
  headers.Add(":authority", request.host);
  headers.Append(request.headers);
  request.headers.Clear();
  // Count as HTTP/2 does, because a proxy forwards the request by HTTP/2.
  request.header_bytes = headers.wire_size();
  if (request.header_bytes > options_.max_header_bytes || !AreValidRequestHeaders(headers))
    return false;
  request.stream = owner_->OnNewStream(headers);
  if (request.stream == nullptr) {
    SendError(503, "server is not accepting new requests on this connection");
    return false;
  }
  if (request.expects_continue) {
    output_.Append(kContinueResponse);
    ScheduleFlush();
  }
  request.stream->OnHeaders(std::move(headers), /*end_stream=*/false);
  return true;
}

void Http1Session::DeliverBody(absl::string_view bytes) {
  if (request_.stream == nullptr) return;
  request_.held += bytes.size();
  request_.stream->OnData(bytes);
}

void Http1Session::Release(Http2Stream* stream, size_t n) {
  if (closed() || stream != request_.stream) return;
  request_.held -= n;
  UpdateInterest();
}

// --- answers -------------------------------------------------------------------------------------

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
  reset_ = true;
  ScheduleFlush();
}

void Http1Session::SendError(int status, absl::string_view text) {
  if (request_.response_complete) return;
  close_after_response_ = true;
  if (request_.response_started) {  // Part of another response is already written.
    reset_ = true;
  } else {
    request_.response_complete = true;
    output_.Append(absl::StrCat(
        "HTTP/1.1 ", status, " ", http_status_str(static_cast<http_status>(status)),
        "\r\ncontent-type: text/plain; charset=utf-8\r\ncontent-length: ", text.size() + 1,
        "\r\nconnection: close\r\n\r\n", text, "\n"));
  }
  ScheduleFlush();
}

void Http1Session::WriteHead() {
  Request& request = request_;
  const HeaderList& headers = *request.response_headers;
  const OutgoingBody& body = request.stream->body;
  const bool is_http10 = parser_.http_major == 1 && parser_.http_minor == 0;
  close_after_response_ = close_after_response_ || is_http10 || !request.complete ||
                          http_should_keep_alive(&parser_) == 0;
  int status = 0;
  if (!absl::SimpleAtoi(headers.Get(":status"), &status)) status = 500;
  std::string head = absl::StrCat("HTTP/1.1 ", status, " ",
                                  http_status_str(static_cast<http_status>(status)), "\r\n");
  for (size_t i = 0; i < headers.size(); ++i) {
    if (absl::StartsWith(headers.name(i), ":")) continue;
    absl::StrAppend(&head, headers.name(i), ": ", headers.value(i), "\r\n");
  }
  if (headers.Get("content-length").data() == nullptr) {
    request.chunked = !body.ended() && !is_http10;
    if (request.chunked) absl::StrAppend(&head, "transfer-encoding: chunked\r\n");
    if (body.ended()) absl::StrAppend(&head, "content-length: ", body.unsent(), "\r\n");
  }
  absl::StrAppend(&head, close_after_response_ ? "connection: close\r\n\r\n" : "\r\n");
  output_.Append(head);
  request.response_started = true;
}

void Http1Session::BufferResponse() {
  Request& request = request_;
  if (!request.response_headers || request.response_complete) return;
  if (!request.response_started) WriteHead();
  Http2Stream& stream = *request.stream;
  while (output_.size() < kOutputLimit && stream.body.unsent() > 0) {
    const size_t n = std::min(stream.body.unsent(), kChunkBytes);
    if (request.chunked) output_.Append(absl::StrCat(absl::Hex(n), "\r\n"));
    stream.body.Send(n, output_);
    if (request.chunked) output_.Append(kEndOfChunk);
    stream.OnSent(n);
  }
  if (stream.body.unsent() > 0 || !stream.body.ended()) return;
  if (request.chunked) output_.Append(kLastChunk);
  request.response_complete = true;
  stream.OnSendComplete();
}

bool Http1Session::WriteSome() {
  while (!output_.empty() && !write_blocked_) {
    const IoResult result = transport_->Write(output_.bytes());
    if (result.kind == IoResult::kClosed) {
      End(result.error, /*by_peer=*/true);
      return false;
    }
    write_blocked_ = result.kind == IoResult::kWouldBlock;
    if (write_blocked_) break;
    last_write_ = loop_->now();
    output_.Consume(result.bytes);
  }
  return true;
}

void Http1Session::OnFlush() {
  if (closed()) return;
  if (reset_) return End("response aborted", /*by_peer=*/false);
  bool more = true;
  while (more && !write_blocked_) {
    BufferResponse();
    more = output_.size() >= kOutputLimit;
    if (!WriteSome()) return;
  }
  if (request_.response_complete && output_.empty() && !lingering_) return EndRequest();
  UpdateInterest();
}

void Http1Session::EndRequest() {
  Http2Stream* const stream = std::exchange(request_.stream, nullptr);
  if (stream != nullptr) stream->OnClose({});
  if (close_after_response_ && request_.complete)
    return End("last response sent", /*by_peer=*/false);
  if (close_after_response_) {
    // What the client still sends is read and thrown away: a reset would take the answer from it.
    lingering_ = true;
    transport_->ShutdownWrite();
    return UpdateInterest();
  }
  request_ = Request();
  request_start_ = loop_->now();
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

void Http1Session::UpdateInterest() {
  if (closed()) return;
  const bool full = request_.held >= options_.stream_window || input_.size() >= kMaxPipelinedBytes;
  const uint32_t wanted = (full && !lingering_ ? 0U : EPOLLIN) | (write_blocked_ ? EPOLLOUT : 0U);
  if (std::exchange(interest_, wanted) == wanted) return;
  loop_->Modify(transport_->fd(), wanted, this);
}

void Http1Session::Drain() {
  if (closed()) return;
  close_after_response_ = true;
  const bool idle = !request_.headers_complete && !request_.response_complete;
  if (idle || lingering_) End("server is shutting down", /*by_peer=*/false);
}

void Http1Session::CheckTimeouts(absl::Duration header_timeout, absl::Duration stall_timeout) {
  if (closed()) return;
  const absl::Duration now = loop_->now();
  const bool reading_headers =
      !request_.headers_complete && !request_.response_complete && request_.header_bytes > 0;
  if ((write_blocked_ || lingering_) && now - last_write_ >= stall_timeout) {
    End("client is not reading", /*by_peer=*/false);
  } else if (reading_headers && now - request_start_ >= header_timeout) {
    SendError(408, "timed out reading request headers");
  }
}

void Http1Session::End(absl::string_view reason, bool by_peer) {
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
