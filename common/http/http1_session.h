// The server side of an HTTP/1.1 connection. Requests are processed one at a time. Each request is
// presented as a stream, so that the same handlers serve HTTP/1.1 and HTTP/2.
//
// A response body of unknown length is sent in chunks, without trailers. Resetting a stream closes
// the connection, because HTTP/1.1 has no other way to abort a response.
//
// Invariants:
//  1. A stream is closed only by OnFlush() or Close(), never from within one of its callbacks.
//  2. When the session closes, the stream is notified before the owner. The owner is notified once.
//
// Thread safety: must be used only on its event loop.
#ifndef SYNOD_COMMON_HTTP_HTTP1_SESSION_H_
#define SYNOD_COMMON_HTTP_HTTP1_SESSION_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "common/http/header_list.h"
#include "common/http/http1_parser.h"
#include "common/http/http2_session.h"
#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/net/byte_queue.h"
#include "common/net/event_loop.h"
#include "common/net/transport.h"

namespace synod {

class Http1Session final : public HttpSession, public EventLoop::Handler {
 public:
  // The session calls only OnNewStream() and OnSessionClosed() on `owner`.
  // `loop` and `owner` must outlive the session.
  Http1Session(EventLoop* loop, std::unique_ptr<Transport> transport, const SessionOptions& options,
               Http2Session::Owner* owner);

  // Starts serving. `initial_bytes` have already been read from the transport.
  void Start(absl::string_view initial_bytes);

  void SubmitResponse(const HeaderList& headers, Http2Stream* stream) override;
  void Resume(Http2Stream* stream) override;
  void Reset(Http2Stream* stream, uint32_t code) override;
  size_t SetWindow(Http2Stream* stream, size_t bytes) final;
  void Release(Http2Stream* stream, size_t n) override;  // n body bytes have been consumed.
  bool closed() const override { return transport_ == nullptr; }
  std::string PeerName() const override { return closed() ? "" : transport_->PeerName(); }
  std::string PeerIdentity() const override { return closed() ? "" : transport_->PeerIdentity(); }

  // Stops accepting requests and closes the connection after the current response.
  void Drain();
  // Closes the connection immediately. Must not be called from a callback of this session.
  void Close(absl::string_view reason) { CloseConnection(reason, /*by_peer=*/false); }
  // Rejects a request whose headers are incomplete after `header_timeout`. Closes the connection if
  // the client has not read anything for `stall_timeout`, unless `allow_pause` is true.
  void CheckTimeouts(absl::Duration header_timeout, absl::Duration stall_timeout, bool allow_pause);

  void OnEvents(uint32_t epoll_events) override;
  void OnFlush() override;

 private:
  // The current request and its response.
  struct Request {
    std::unique_ptr<Http1Parser> parser;  // Null until the request's first byte arrives.
    bool headers_complete = false;
    bool body_complete = false;     // The whole body has been read.
    Http2Stream* stream = nullptr;  // Set from the end of the headers until the response is sent.
    bool is_paused = false;         // See kPausedWindow.
    size_t unreleased_bytes = 0;    // Body bytes delivered but not yet passed to Release().

    std::optional<HeaderList> response_headers;
    bool response_started = false;  // The response headers are in output_.
    bool chunked = false;
    bool response_complete = false;  // The whole response is in output_.
  };

  void ReadSome();
  // Parses input_, stopping at the end of the current request.
  void Parse();
  void OnParsed(const Http1Parser::Step& step);
  // Creates the stream for the current request, or sends an error response if the request is
  // rejected.
  void BeginRequest();

  // Sends an error response without involving the stream, and then closes the connection.
  void SendError(int status, absl::string_view text);
  void BufferResponseHeaders();
  void BufferResponse();
  // Returns false if the session was closed.
  bool WriteSome();
  void EndRequest();
  void CloseConnection(absl::string_view reason, bool by_peer);
  void UpdateEpollInterest();
  void ScheduleFlush() { loop_->ScheduleFlush(this); }

  EventLoop* const loop_;
  std::unique_ptr<Transport> transport_;  // Null once closed.
  const SessionOptions options_;
  Http2Session::Owner* const owner_;

  std::string input_;  // Bytes that have been read but not parsed.
  Request request_;
  MonotonicTime request_start_time_;  // When parsing of the request began.
  ByteQueue output_;
  MonotonicTime last_write_time_;
  uint32_t epoll_interest_ = 0;  // The registered epoll events.
  bool write_blocked_ = false;   // The socket's send buffer is full.
  bool close_after_response_ = false;
  bool reset_pending_ = false;  // The next flush closes the connection.
  bool lingering_ = false;      // The last response has been sent. Further input is discarded.
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HTTP1_SESSION_H_
