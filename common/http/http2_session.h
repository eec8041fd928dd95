// One HTTP/2 connection, either side: nghttp2's state machine, the transport under it, its place in
// the event loop, and the streams above it.
//
// Everything that is submitted within one turn of the loop leaves in one write at its end. At most
// kOutputLimit bytes wait for the socket; beyond that, frames stay with their streams, and the
// streams' senders feel it through flow control.
//
// Invariants:
//  1. nghttp2 is entered only from OnEvents, OnFlush and Start; callbacks only submit.
//  2. Streams are told of the session's end before the owner is, and the owner is told once.
//
// Thread-safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_HTTP_HTTP2_SESSION_H_
#define SYNOD_COMMON_HTTP_HTTP2_SESSION_H_

#include <nghttp2/nghttp2.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/net/byte_queue.h"
#include "common/net/event_loop.h"
#include "common/net/transport.h"

namespace synod {

// Its code and the beginning of its text, for people.
std::string GoawayReason(const nghttp2_goaway& goaway);

struct SessionOptions {
  bool server = false;  // otherwise the transport is still being connected
  size_t max_header_bytes = 16 << 10;
  uint32_t stream_window = 64 << 10;
  uint32_t connection_window = 1 << 20;
  uint32_t max_concurrent_streams = 0;  // server: what we grant
  // While no more than this is held, the connection's window is released as soon as bytes arrive,
  // so that one stream that is not read stalls no other. What is held beyond it keeps the window
  // shut: early_release_bytes + connection_window bound what one connection holds.
  size_t early_release_bytes = 0;
};

class Http2Session final : public HttpSession, public EventLoop::Handler {
 public:
  class Owner {
   public:
    virtual ~Owner() = default;
    // Server: the peer has opened a stream by these headers, which it gets next. If they were
    // too large, only content-type is left. The stream stays the owner's. Null refuses it.
    virtual Http2Stream* OnNewStream(const HeaderList&) { return nullptr; }
    // A stream is closed, whether its object was detached or not.
    virtual void OnStreamClosed() {}
    // Every frame received and sent; for accounting.
    virtual void OnFrame(const nghttp2_frame& frame, bool sent) = 0;
    // The peer broke a rule of a stream, which is reset for it, or it reset one that is younger
    // than kRapid before its answer was sent. Ordinary cancels, of deadlines that passed and of
    // watches, come later.
    virtual void OnMisuse() {}
    // We reset a stream so soon that its peer may take that for misuse.
    virtual void OnEarlyReset() {}
    // Server: the peer does not speak HTTP/2. The session has let go of the transport and is
    // closed; `first` is what came.
    virtual void OnOtherProtocol(std::unique_ptr<Transport>, absl::string_view /*first*/) {}
    // The TLS handshake failed. OnSessionClosed follows.
    virtual void OnHandshakeFailed(absl::string_view /*reason*/) {}
    // The connection is gone. The session calls nothing afterwards; delete it by DeleteLater.
    virtual void OnSessionClosed(absl::string_view reason) = 0;
  };

  static constexpr absl::Duration kRapidResetWindow = absl::Milliseconds(10);

  Http2Session(EventLoop* loop, std::unique_ptr<Transport> transport, const SessionOptions& options,
               Owner* owner);
  ~Http2Session() override;

  // Registers with the loop and queues our SETTINGS.
  void Start();

  // Opens a stream (client side), with a body as in SubmitResponse. False when the session takes no
  // more.
  bool SubmitRequest(const HeaderList& headers, Http2Stream* stream);
  void SubmitResponse(const HeaderList& headers, Http2Stream* stream) override;
  void Resume(Http2Stream* stream) override;
  // RST_STREAM. The stream's OnClose follows unless it is detached.
  void Reset(Http2Stream* stream, uint32_t code) override;
  int32_t StreamId(const Http2Stream* stream) const { return stream->id_; }
  // The object wants no more events; what still arrives for the stream is dropped.
  void Detach(Http2Stream* stream);
  // Streams that are neither closed nor detached.
  size_t attached() const { return streams_.size(); }
  void Release(Http2Stream* stream, size_t n) override;
  // The same for bytes whose stream may be gone.
  void ReleaseConnection(size_t n);

  void Ping();
  // GOAWAY that only announces; streams under way when the peer reads it are still served.
  void SubmitShutdownNotice();
  // GOAWAY with the last stream that was accepted; later ones are refused.
  void SubmitGoaway();
  // GOAWAY with an error and a reason for people; reads nothing more and closes once it is written.
  // A second call does nothing.
  void Terminate(uint32_t code, absl::string_view reason);
  // Closes once everything that is queued is written.
  void CloseWhenWritten();
  // Closes now. Not from within a callback of this session.
  void Close(absl::string_view reason) { End(reason, /*by_peer=*/false); }

  bool closed() const override { return transport_ == nullptr; }
  uint64_t written() const override { return written_total_; }
  std::string PeerName() const override { return closed() ? "" : transport_->PeerName(); }
  bool opening() const { return opening_; }
  // Server: the peer has said nothing yet.
  bool awaiting_preface() const { return awaiting_preface_; }
  absl::Duration last_read() const { return last_read_; }
  uint32_t peer_max_concurrent_streams() const;
  // How long the peer has been sending one header section; zero between them.
  absl::Duration HeadersOpenFor(absl::Duration now) const;
  // How long the socket has taken nothing of what waits for it; zero when nothing does.
  absl::Duration BlockedFor(absl::Duration now) const;

  void OnEvents(uint32_t epoll_events) override;
  void OnFlush() override;

 private:
  // What may wait for the socket.
  static constexpr size_t kOutputLimit = 128 << 10;
  // Four full DATA frames with their headers: with room for less than one, each would move the
  // others.
  static constexpr size_t kOutputSpare = 4 * ((16 << 10) + 9);

  struct Callbacks;                          // nghttp2's C callbacks
  static const nghttp2_data_provider kBody;  // reads stream->body

  void InitNghttp2();
  void End(absl::string_view reason, bool by_peer);
  void Open();
  void ReadSome();
  bool PullFrames();
  bool WriteSome();
  void WantWrite(bool want);
  // What is held beyond early_release_bytes.
  size_t ExcessHeldBytes() const;
  void Register(Http2Stream* stream, int32_t id);
  void Unregister(Http2Stream* stream);
  Http2Stream* Find(int32_t id) const;
  void ScheduleFlush() { loop_->ScheduleFlush(this); }

  // Handles a field of a header section that exceeds the limit.
  void DropHeader(absl::string_view name, absl::string_view value);
  int ReceiveFrame(const nghttp2_frame& frame);
  void ReceiveHeaders(const nghttp2_frame& frame);
  bool IsWellFormed(bool opens, bool ends) const;
  void RejectMalformed(int32_t id);
  Http2Stream* OpenStream(int32_t id);
  ssize_t ReadBody(int32_t id, size_t length, uint32_t* flags);

  EventLoop* loop_;
  std::unique_ptr<Transport> transport_;  // null once closed
  const SessionOptions options_;
  Owner* owner_;
  nghttp2_session* session_ = nullptr;
  bool opening_;
  bool awaiting_preface_;      // until the peer speaks, a server does not know in what protocol to
                               // answer
  std::string initial_bytes_;  // what it began with
  bool write_blocked_ = false;
  absl::Duration last_write_;
  bool close_when_written_ = false;
  bool terminated_ = false;         // what still comes is not looked at
  std::string peer_goaway_reason_;  // that of its GOAWAY with an error: " after CODE text"
  int32_t headers_stream_ = 0;      // whose header section is arriving; 0: none
  absl::Duration headers_since_;
  HeaderList headers_;  // that section; no other frame comes before its end
  bool headers_too_large_ = false;
  absl::Duration last_read_;
  std::vector<Http2Stream*> streams_;
  size_t held_ = 0;  // bytes that streams took and have not released
  ByteQueue output_{kOutputSpare};
  uint64_t output_total_ = 0;   // bytes ever put in output_
  uint64_t written_total_ = 0;  // bytes the kernel took
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HTTP2_SESSION_H_
