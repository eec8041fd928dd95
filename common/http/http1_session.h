// The server's end of one connection by HTTP/1.1. Its requests come one after the other, and each
// is a stream, so that they are served as those of HTTP/2 are.
//
// A body of unknown length is sent in chunks, without trailers. A stream that is reset ends the
// connection: there is no other way to say so.
//
// Invariants:
//  1. A stream is told of its end only by OnFlush and Close, never while it is told something else.
//  2. Streams are told of the session's end before the owner is, and the owner is told once.
//
// Thread-safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_HTTP_HTTP1_SESSION_H_
#define SYNOD_COMMON_HTTP_HTTP1_SESSION_H_

#include <http_parser.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/http/header_list.h"
#include "common/http/http2_session.h"
#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/net/byte_queue.h"
#include "common/net/event_loop.h"
#include "common/net/transport.h"

namespace synod {

class Http1Session final : public HttpSession, public EventLoop::Handler {
 public:
  // Of the owner it calls OnNewStream and OnSessionClosed. Loop and owner outlive the session.
  Http1Session(EventLoop* loop, std::unique_ptr<Transport> transport, const SessionOptions& options,
               Http2Session::Owner* owner);

  // `first`: what the client has said already.
  void Start(absl::string_view initial_bytes);

  void SubmitResponse(const HeaderList& headers, Http2Stream* stream) override;
  void Resume(Http2Stream* stream) override;
  void Reset(Http2Stream* stream, uint32_t code) override;
  void Release(Http2Stream* stream, size_t n) override;
  bool closed() const override { return transport_ == nullptr; }

  // Takes no more requests, and closes when the one under way is answered.
  void Drain();
  // Closes now. Not from within a callback of this session.
  void Close(absl::string_view reason) { End(reason, /*by_peer=*/false); }
  // Refuses a client whose headers have been on their way for longer than `headers`, and closes
  // when it has read nothing for longer than `stall`.
  void CheckTimeouts(absl::Duration header_timeout, absl::Duration stall_timeout);

  void OnEvents(uint32_t epoll_events) override;
  void OnFlush() override;

 private:
  struct Callbacks;  // http_parser's, in C

  // The request that is being read or answered.
  struct Request {
    std::string target;
    std::string host;
    std::string name;  // of the header that is arriving
    std::string value;
    bool in_value = false;
    HeaderList headers;
    size_t header_bytes = 0;
    bool expects_continue = false;  // before it sends the body
    bool headers_complete = false;  // all headers are there
    bool complete = false;          // and so is the body
    Http2Stream* stream = nullptr;  // from then on, until its answer is written
    size_t held = 0;                // bytes of its body that the stream has not released

    std::optional<HeaderList> response_headers;
    bool response_started = false;  // the answer's headers are written
    bool chunked = false;
    bool response_complete = false;  // all of the answer is in output_
  };

  void ReadSome();
  // Goes through what was read, to the end of a request.
  void Parse();
  void EndHeader();
  bool BeginRequest();
  void DeliverBody(absl::string_view bytes);

  // Answers in place of a stream, and ends the connection behind that.
  void SendError(int status, absl::string_view text);
  void WriteHead();
  void BufferResponse();
  // False when the session closed.
  bool WriteSome();
  void EndRequest();
  void End(absl::string_view reason, bool by_peer);
  void UpdateInterest();
  void ScheduleFlush() { loop_->ScheduleFlush(this); }

  EventLoop* const loop_;
  std::unique_ptr<Transport> transport_;  // null once closed
  const SessionOptions options_;
  Http2Session::Owner* const owner_;

  http_parser parser_;
  std::string input_;  // read, and not parsed
  Request request_;
  absl::Duration request_start_;  // when its first byte came
  ByteQueue output_;
  absl::Duration last_write_;
  uint32_t interest_ = 0;              // in events of the socket
  bool write_blocked_ = false;         // it takes no more for now
  bool close_after_response_ = false;  // the connection ends behind this answer
  bool reset_ = false;                 // it ends now
  bool lingering_ = false;             // the last answer is written; what still comes is dropped
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HTTP1_SESSION_H_
