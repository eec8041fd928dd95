// One end of a call: a stream of one HTTP/2 session, what came in on it, and what waits to go out.
//
// Thread-safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_HTTP_HTTP2_STREAM_H_
#define SYNOD_COMMON_HTTP_HTTP2_STREAM_H_

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/http/header_list.h"
#include "common/net/byte_queue.h"

namespace synod {

class Http2Session;

// What is still to be sent on a stream. While `keep` is on, bytes that were sent stay at the front,
// so that Rewind can send them again to somebody else.
class OutgoingBody {
 public:
  void Append(absl::string_view bytes) { bytes_.Append(bytes); }
  void Append(std::string&& bytes) { bytes_.Append(std::move(bytes)); }
  // No more bytes will come; `trailers` may be empty.
  void End(HeaderList trailers) {
    trailers_ = std::move(trailers);
    ended_ = true;
  }

  bool ended() const { return ended_; }
  // Neither bytes nor trailers will ever come.
  bool is_absent() const { return ended_ && unsent() == 0 && trailers_.empty(); }
  size_t unsent() const { return bytes_.size() - sent_; }
  size_t held() const { return bytes_.size(); }
  const HeaderList& trailers() const { return trailers_; }

  // The unsent bytes; valid until the body changes.
  absl::string_view unsent_bytes() const { return bytes_.bytes().substr(sent_); }
  // The next `n` of them are sent. Precondition: n <= unsent().
  void MarkSent(size_t n) {
    sent_ += n;
    if (!keep_) DropSent();
  }
  // Hands the next `n` bytes to `out`. Precondition: n <= unsent().
  void Send(size_t n, ByteQueue& out) {
    out.Append(unsent_bytes().substr(0, n));
    MarkSent(n);
  }

  void Keep() { keep_ = true; }
  void StopKeeping() {
    keep_ = false;
    DropSent();
  }
  bool keeping() const { return keep_; }
  // True while the first byte and all that follow are still here.
  bool can_rewind() const { return can_rewind_; }
  // Precondition: whole().
  void Rewind() { sent_ = 0; }

  // Forgets the bytes that wait.
  void Discard() {
    sent_ = bytes_.size();
    StopKeeping();
  }

 private:
  void DropSent() {
    can_rewind_ = can_rewind_ && sent_ == 0;
    bytes_.Consume(sent_);
    sent_ = 0;
  }

  ByteQueue bytes_;
  size_t sent_ = 0;  // 0 unless keep_
  bool keep_ = false;
  bool can_rewind_ = true;
  bool ended_ = false;
  HeaderList trailers_;
};

// How a stream came to its end.
struct StreamEnd {
  uint32_t code = 0;             // of RST_STREAM; NO_ERROR when both sides ended in order
  bool reset_by_peer = false;    // its RST_STREAM came
  bool connection_lost = false;  // the session ended under it
  bool closed_by_peer = false;   // ... because the other side closed the connection
  // The peer has provably not acted on it: refused, above GOAWAY's id, or never written.
  bool unprocessed = false;
  std::string reason = {};  // of the loss, for people
};

class Http2Stream {
 public:
  virtual ~Http2Stream() = default;

  // The first header section; never an interim (1xx) one. Move it out to keep it; the session uses
  // its memory again otherwise. The same goes for trailers.
  virtual void OnHeaders(HeaderList&& headers, bool end_stream) = 0;
  virtual void OnData(absl::string_view bytes) = 0;
  // The peer will send no more; `trailers` may be empty.
  virtual void OnEnd(HeaderList&& trailers) = 0;
  // The peer's header section exceeded the bound; it was not kept.
  virtual void OnHeadersTooLarge() = 0;

  // `n` bytes of `body` went to the connection's output.
  virtual void OnSent(size_t n) = 0;
  // Our END_STREAM went to the connection's output.
  virtual void OnSendComplete() = 0;

  // The session has forgotten the stream. Called once, unless the stream was detached. May delete
  // the stream.
  virtual void OnClose(const StreamEnd& end) = 0;

  OutgoingBody body;

 private:
  friend class Http2Session;

  static constexpr uint64_t kNotSerialized = std::numeric_limits<uint64_t>::max();

  bool headers_delivered_ = false;
  bool reset_by_peer_ = false;
  bool sent_all_ = false;  // our END_STREAM went to the connection's output
  absl::Duration opened_;
  std::optional<uint64_t>
      remaining_length_;   // of a request's content-length; wraps when too much comes
  bool deferred_ = false;  // nghttp2 waits for Resume
  int32_t id_ = 0;         // 0: on no session
  size_t index_ = 0;       // in the session's list
  uint64_t first_byte_ = kNotSerialized;  // of its HEADERS, counted over the connection's output
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HTTP2_STREAM_H_
