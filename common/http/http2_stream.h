// An HTTP/2 stream: callbacks for incoming data and a buffer for outgoing data.
//
// Thread safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_HTTP_HTTP2_STREAM_H_
#define SYNOD_COMMON_HTTP_HTTP2_STREAM_H_

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"
#include "common/base/monotonic_time.h"
#include "common/http/header_list.h"
#include "common/net/byte_queue.h"

namespace synod {

class Http2Session;

// The outgoing data of a stream. After StartRetaining(), sent bytes are kept so that Rewind() can
// replay them to another server.
class OutgoingBody {
 public:
  void Append(absl::string_view bytes) { bytes_.Append(bytes); }
  void Append(std::string&& bytes) { bytes_.Append(std::move(bytes)); }
  void Append(SharedBytes bytes) { bytes_.Append(std::move(bytes)); }
  void Append(ByteQueue&& bytes) { bytes_.Append(std::move(bytes)); }
  void Reserve(size_t n) { bytes_.Reserve(n); }
  // Marks the end of the body. `trailers` may be empty.
  void End(HeaderList trailers) {
    trailers_ = std::move(trailers);
    ended_ = true;
  }

  bool ended() const { return ended_; }
  // Returns true if the body has ended with no unsent bytes and no trailers.
  bool is_ended_and_empty() const { return ended_ && unsent_size() == 0 && trailers_.empty(); }
  size_t unsent_size() const { return bytes_.size() - sent_bytes_; }
  size_t buffered_bytes() const { return bytes_.size(); }
  size_t allocated_bytes() const { return bytes_.allocated_bytes(); }
  void Compact() { bytes_.Compact(); }
  const HeaderList& trailers() const { return trailers_; }

  // Returns the unsent bytes. The view is valid until the body is modified.
  absl::string_view unsent_bytes() const { return bytes_.Flatten().substr(sent_bytes_); }
  // Marks the next `n` bytes as sent. Precondition: n <= unsent_size().
  void MarkSent(size_t n) {
    sent_bytes_ += n;
    if (!retaining_) DropSent();
  }
  // Appends the next `n` bytes to `out` and marks them as sent. If `may_share` is true, `out` may
  // keep a much larger buffer alive. Precondition: n <= unsent_size().
  void Send(size_t n, ByteQueue& out, bool may_share) {
    if (retaining_) {
      bytes_.AppendRangeTo(sent_bytes_, n, out, may_share);
      return MarkSent(n);
    }
    can_rewind_ = can_rewind_ && n == 0;
    may_share ? bytes_.MoveTo(n, out) : bytes_.CopyTo(n, out);
  }

  bool copies_when_sending() const { return retaining_ && !bytes_.has_slices(); }

  bool is_retaining() const { return retaining_; }
  void StartRetaining() { retaining_ = true; }
  void StopRetaining() {
    retaining_ = false;
    DropSent();
  }
  // Returns true if no bytes have been dropped since the start of the body.
  bool can_rewind() const { return can_rewind_; }
  // Precondition: can_rewind().
  void Rewind() { sent_bytes_ = 0; }

  // Discards all buffered bytes.
  void Discard() {
    sent_bytes_ = bytes_.size();
    StopRetaining();
  }

 private:
  void DropSent() {
    can_rewind_ = can_rewind_ && sent_bytes_ == 0;
    bytes_.Consume(sent_bytes_);
    sent_bytes_ = 0;
  }

  mutable ByteQueue bytes_;  // unsent_bytes() joins its pieces.
  size_t sent_bytes_ = 0;    // Always 0 unless retaining_ is set.
  bool retaining_ = false;
  bool can_rewind_ = true;
  bool ended_ = false;
  HeaderList trailers_;
};

// Describes how a stream ended.
struct StreamEnd {
  uint32_t code = 0;             // RST_STREAM error code. NO_ERROR after a clean close.
  bool reset_by_peer = false;    // The peer sent RST_STREAM.
  bool connection_lost = false;  // The session ended while the stream was open.
  bool closed_by_peer = false;   // The session ended because the peer closed the connection.
  // The peer is known not to have processed the stream. This is the case if the stream was reset
  // with REFUSED_STREAM, if its ID is above the last stream ID of a GOAWAY, or if its headers were
  // never written to the socket.
  bool unprocessed = false;
  std::string reason = {};  // Human-readable reason for the connection loss.
};

class Http2Stream {
 public:
  virtual ~Http2Stream() = default;

  // Called with the first header section, excluding interim (1xx) responses. To keep the headers,
  // move them out of `headers`; otherwise the session reuses their memory. The trailers passed to
  // OnEnd() work the same way.
  virtual void OnHeaders(HeaderList&& headers, bool end_stream) = 0;
  virtual void OnData(absl::string_view bytes) = 0;
  // Called when the peer has finished sending. `trailers` may be empty.
  virtual void OnEnd(HeaderList&& trailers) = 0;
  // Called when a header section exceeded the size limit and was discarded.
  virtual void OnHeadersTooLarge() = 0;

  // Called when `n` bytes of `body` have been moved to the connection's output buffer.
  virtual void OnSent(size_t n) = 0;
  // Called when the peer has raised the stream's HttpSession::SendCredit().
  virtual void OnSendCredit() {}
  // Called when END_STREAM has been moved to the connection's output buffer.
  virtual void OnSendComplete() = 0;

  // Called once, after the session has removed the stream. Not called if the stream was detached
  // from the session. The implementation may delete the stream.
  virtual void OnClose(const StreamEnd& end) = 0;

  OutgoingBody body;

 private:
  friend class Http2Session;

  static constexpr uint64_t kNotSerialized = std::numeric_limits<uint64_t>::max();

  bool headers_delivered_ = false;
  bool reset_by_peer_ = false;
  bool end_stream_sent_ = false;  // END_STREAM was moved to the connection's output buffer.
  MonotonicTime open_time_;       // Event loop time at which the stream was opened.
  // Content-length minus bytes received.
  std::optional<uint64_t> bytes_remaining_;
  bool deferred_ = false;         // nghttp2 is waiting for Resume().
  int32_t id_ = 0;                // 0 if not attached to a session.
  size_t index_ = 0;              // Index in Http2Session::streams_.
  size_t turn_bytes_ = 0;         // Bytes that the stream may send before it needs another turn.
  uint64_t rank_ = 0;             // The stream with the lowest rank is the oldest.
  size_t bytes_at_rank_ = 0;      // Bytes sent since rank_ was assigned.
  size_t window_ = 0;             // From SetWindow(). If 0, the initial window applies.
  uint64_t delivered_bytes_ = 0;  // Total passed to OnData().
  uint64_t released_bytes_ = 0;   // Total passed to Release().
  uint64_t headers_offset_ = kNotSerialized;  // Output offset of the HEADERS frame.
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HTTP2_STREAM_H_
