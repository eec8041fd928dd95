// A client or server HTTP/2 connection. Ties together the nghttp2 state machine, the transport, the
// event loop, and the streams.
//
// Everything submitted during one loop iteration is sent in a single write at the end of the
// iteration. At most kOutputLimit bytes are buffered for the socket. Any further data stays in the
// streams' buffers, and flow control then slows down the senders.
//
// Streams with data to send take turns, so that a small message does not wait for large ones. The
// session schedules the turns itself, because nghttp2 has removed RFC 7540 priorities and applies
// RFC 9218 priorities only in servers.
//
// Invariants:
//  1. nghttp2 is driven only from OnEvents(), OnFlush(), and Start(). Callbacks only submit frames.
//  2. When the session ends, streams are notified before the owner. The owner is notified once.
//
// Thread safety: none; one event loop owns the session.
#ifndef SYNOD_COMMON_HTTP_HTTP2_SESSION_H_
#define SYNOD_COMMON_HTTP_HTTP2_SESSION_H_

#include <nghttp2/nghttp2.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "common/http/header_field_limiter.h"
#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/log/limits.h"
#include "common/net/byte_queue.h"
#include "common/net/event_loop.h"
#include "common/net/transport.h"

namespace synod {

struct SessionOptions {
  bool is_server = false;  // If false, this is a client whose transport is still connecting.
  size_t max_header_bytes = 16 << 10;
  uint32_t stream_window = 64 << 10;
  uint32_t connection_window = 1 << 20;
  uint32_t max_concurrent_streams = 0;  // Server only. Advertised in the SETTINGS frame.
  // Number of received bytes that streams may buffer without consuming the connection's
  // flow-control window. Up to this limit, the window is replenished as soon as data arrives, so
  // that an unread stream does not stall the other streams. A connection therefore buffers at most
  // early_release_bytes + connection_window bytes of received data.
  size_t early_release_bytes = 0;
  // If false, a stream sends data only while no older stream can.
  bool interleave_streams = true;
  const HeaderHints* header_hints = &kGrpcHeaderHints;
};

class Http2Session final : public HttpSession, public EventLoop::Handler {
 public:
  class Owner {
   public:
    virtual ~Owner() = default;
    // Server only. Called when the peer opens a stream. The session then delivers the headers to
    // the returned stream, which the session does not own. If the headers were too large, only
    // content-type is present. Returning null rejects the stream.
    virtual Http2Stream* OnNewStream(const HeaderList&) { return nullptr; }
    // Called when a stream closes, even if it was detached.
    virtual void OnStreamClosed() {}
    // Called for every frame that is received or sent, so that the owner can track the traffic.
    virtual void OnFrame(const nghttp2_frame& frame, bool sent) = 0;
    // Called when a stream is reset because the peer violated the protocol. Also called when the
    // peer resets a stream within kRapidResetWindow of opening it, before the response was sent.
    // Legitimate resets, e.g. for an expired deadline or a canceled watch, come later.
    virtual void OnMisuse() {}
    // Called when this side resets a stream so soon after opening it that the peer may count the
    // reset as misuse (see OnMisuse()).
    virtual void OnEarlyReset() {}
    // Server only. Called if the peer does not speak HTTP/2. The session has released the transport
    // and is closed. `initial_bytes` holds the bytes read so far.
    virtual void OnOtherProtocol(std::unique_ptr<Transport>, absl::string_view /*initial_bytes*/) {}
    // Called when the session fails a request because of `limit`.
    virtual void OnLimit(Limit /*limit*/) {}
    // Called when the TLS handshake fails. OnSessionClosed() is called next.
    virtual void OnHandshakeFailed(absl::string_view /*reason*/) {}
    // Called when the connection has closed. No callbacks follow. Delete the session with
    // EventLoop::DeleteLater().
    virtual void OnSessionClosed(absl::string_view reason) = 0;
  };

  static constexpr absl::Duration kRapidResetWindow = absl::Milliseconds(10);

  Http2Session(EventLoop* loop, std::unique_ptr<Transport> transport, const SessionOptions& options,
               Owner* owner);
  ~Http2Session() override;

  // Registers with the loop and queues the initial SETTINGS frame.
  void Start();

  // Client only. Opens a stream and submits the request headers. The request body is read from
  // stream->body. Returns false if the session accepts no more streams.
  bool SubmitRequest(const HeaderList& headers, Http2Stream* stream);
  void SubmitResponse(const HeaderList& headers, Http2Stream* stream) override;
  void Resume(Http2Stream* stream) override;
  // Sends RST_STREAM. The stream's OnClose() is called later unless the stream is detached.
  void Reset(Http2Stream* stream, uint32_t code) override;
  int32_t StreamId(const Http2Stream* stream) const { return stream->id_; }
  // Stops delivering events to `stream`. Further data for the stream is discarded.
  void Detach(Http2Stream* stream);
  // Returns the number of streams that are neither closed nor detached.
  size_t attached_stream_count() const { return streams_.size(); }
  void Release(Http2Stream* stream, size_t n) override;
  size_t SendCredit(const Http2Stream* stream) const override;
  size_t SetWindow(Http2Stream* stream, size_t bytes) override;
  void OnDecompressed(size_t bytes) final { decompressed_bytes_ += bytes; }
  void SetInitialWindow(size_t bytes) override;
  // Adds `n` bytes back to the connection's flow-control window. Unlike Release(), this does not
  // require the stream to still exist.
  void ReleaseConnectionWindow(size_t n);

  void Ping();
  // Sends an empty SETTINGS frame, which the peer must acknowledge like a PING.
  void SendEmptySettings();
  // Advertises a higher SessionOptions::max_concurrent_streams.
  void RaiseStreamLimit(uint32_t max_streams);
  // Sends a GOAWAY that only announces the shutdown. Streams that the peer opens before it reads
  // this frame are still served.
  void SubmitShutdownNotice();
  // Sends a GOAWAY with the last accepted stream ID. Later streams are rejected.
  void SubmitGoaway();
  // Sends a GOAWAY with an error code and a human-readable reason, ignores further input, and
  // closes the connection once the frame is written. Subsequent calls do nothing.
  void Terminate(uint32_t code, absl::string_view reason);
  // Closes the connection once all queued data has been written.
  void CloseWhenWritten();
  // Closes the connection immediately. Must not be called from a callback of this session.
  void Close(absl::string_view reason) { End(reason, /*by_peer=*/false); }

  bool closed() const override { return transport_ == nullptr; }
  uint64_t bytes_written() const override { return bytes_written_; }
  std::string PeerName() const override { return closed() ? "" : transport_->PeerName(); }
  std::string PeerIdentity() const override { return closed() ? "" : transport_->PeerIdentity(); }
  bool is_connecting() const { return connecting_; }
  // Server only. Returns true until the peer's first bytes have identified the protocol.
  bool awaiting_preface() const { return awaiting_preface_; }
  MonotonicTime last_read_time() const { return last_read_time_; }
  uint32_t peer_max_concurrent_streams() const;
  uint32_t peer_max_header_bytes() const;
  // Offsets in the output: the end of the frames so far, and how far the peer's host has received.
  uint64_t bytes_serialized() const { return bytes_serialized_; }
  uint64_t BytesAcknowledged() const;
  // Returns the number of frames other than DATA that are waiting for the socket.
  size_t queued_frame_count() const { return nghttp2_session_get_outbound_queue_size(session_); }
  // Returns true if the connection closes once its output has been written.
  bool is_closing() const { return close_when_written_; }
  // Returns how long the peer has been sending the current header section, or zero if none is in
  // progress.
  absl::Duration PendingHeadersDuration(MonotonicTime now) const;
  // Returns how long writes to the socket have been blocked, or zero if the socket is writable.
  absl::Duration WriteBlockedDuration(MonotonicTime now) const;

  void OnEvents(uint32_t epoll_events) override;
  void OnFlush() override;

 private:
  // Maximum number of bytes buffered for the socket.
  static constexpr size_t kOutputLimit = 128 << 10;
  // Spare capacity of output_: four full DATA frames including their headers. With less than one
  // frame of spare capacity, every append would copy the buffer.
  static constexpr size_t kOutputSpareBytes = 4 * ((16 << 10) + 9);
  static constexpr size_t kMaxDecompressedBytesPerIteration = 512 << 10;

  struct Callbacks;                                  // C callbacks for nghttp2.
  static const nghttp2_data_provider kBodyProvider;  // Reads from stream->body.

  void End(absl::string_view reason, bool by_peer);
  void Open();  // Continues the TCP connect or the TLS handshake.
  void ReadSome();
  // Passes `bytes` to nghttp2. Returns false if no more input may be read in this iteration.
  bool Receive(absl::string_view bytes);
  void RejectInput(const char* error);  // Ends the connection.
  bool should_yield() const { return decompressed_bytes_ >= kMaxDecompressedBytesPerIteration; }
  bool SerializeFrames();
  bool StartNextTurn();
  std::vector<Http2Stream*>::iterator ChooseNextTurn();
  void RankAsNewest(Http2Stream* stream);
  bool WriteSome();
  void SetWriteBlocked(bool blocked);
  // Returns the amount by which unreleased_bytes_ exceeds early_release_bytes, or 0.
  size_t ExcessUnreleasedBytes() const;
  // Sends a WINDOW_UPDATE if enough of the stream's window is unused. Returns as SetWindow() does.
  size_t GrantCredit(Http2Stream* stream);
  void OnSettingsAcknowledged();
  void Register(Http2Stream* stream, int32_t id);
  void Unregister(Http2Stream* stream);
  Http2Stream* Find(int32_t id) const;
  // Returns the fields of a section that is about to be sent. Valid until the next call.
  absl::Span<const nghttp2_nv> PrepareHeaders(const HeaderList& headers);
  void ScheduleFlush() { loop_->ScheduleFlush(this); }

  // Called for each field of a header section once the section has exceeded max_header_bytes.
  void DropOversizedHeader(absl::string_view name, absl::string_view value);
  int ReceiveFrame(const nghttp2_frame& frame);
  void ReceiveHeaders(const nghttp2_frame& frame);
  bool IsWellFormed(bool is_trailers, bool ends_stream) const;
  void RejectMalformed(int32_t id);
  // Resets the stream and returns true if `headers` exceed the limit that the client has announced.
  bool RejectOversizedResponse(const HeaderList& headers, int32_t id);
  Http2Stream* OpenStream(int32_t id);
  ssize_t ReadBody(int32_t id, size_t length, uint32_t* flags);

  EventLoop* loop_;
  std::unique_ptr<Transport> transport_;  // Null once closed.
  const SessionOptions options_;
  Owner* owner_;
  nghttp2_session* session_ = nullptr;
  uint32_t initial_window_ = options_.stream_window;
  uint32_t acknowledged_initial_window_ = NGHTTP2_INITIAL_WINDOW_SIZE;
  bool started_ = false;
  bool connecting_;
  bool awaiting_preface_;                           // The server has not detected the protocol yet.
  std::string initial_bytes_;                       // Bytes received during protocol detection.
  size_t decompressed_bytes_ = 0;                   // In this iteration of the loop.
  std::optional<EventLoop::TimerId> resume_timer_;  // Holds the rest of the input after yielding.
  bool write_blocked_ = false;
  MonotonicTime last_write_time_;
  bool client_sent_goaway_ = false;
  bool close_when_written_ = false;
  bool lingering_ = false;   // Input is ignored until the socket has sent its remaining data.
  bool terminated_ = false;  // Further input is ignored.
  std::string peer_goaway_reason_;  // Appended to the close reason after an error GOAWAY.
  int32_t headers_stream_id_ = 0;   // Stream whose headers are being received, or 0.
  MonotonicTime headers_start_time_;
  HeaderList headers_;  // The header section being received. Sections cannot interleave.
  bool headers_too_large_ = false;
  HeaderFieldLimiter field_limiter_{options_.is_server};
  uint32_t header_sections_sent_ = 0;
  MonotonicTime last_read_time_;
  std::vector<Http2Stream*> streams_;
  std::vector<Http2Stream*> turn_queue_;  // Streams that wait for a turn, in FIFO order.
  int32_t turn_stream_id_ = 0;            // The stream that left turn_queue_ last.
  uint32_t turn_count_ = 0;
  uint64_t last_rank_ = 0;
  size_t unreleased_bytes_ = 0;  // Delivered to streams but not yet passed to Release().
  ByteQueue output_{kOutputSpareBytes};
  uint64_t bytes_serialized_ = 0;  // Total bytes appended to output_.
  // The DATA frame that Http2Stream::OnSent() is reporting. nghttp2 subtracts it from the stream's
  // window only afterward.
  struct {
    int32_t stream_id;
    int32_t bytes;
  } uncounted_frame_ = {};
  uint64_t bytes_written_ = 0;  // Total bytes written to the socket.
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HTTP2_SESSION_H_
