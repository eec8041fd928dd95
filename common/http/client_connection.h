// Client side of an HTTP/2 connection. It handles connection setup, stream capacity, keepalive
// pings, and retirement. A retired connection accepts no new streams and closes after its last
// stream ends.
//
// The connection becomes ready when the server's SETTINGS arrive. The server's limit on concurrent
// streams is known from then on, so a caller can avoid queuing a stream behind other streams. If a
// client resets too many streams, the server closes the connection, and all calls on it fail. To
// prevent that, the connection retires itself before it has reset that many streams.
//
// Not thread-safe. Use it only on its event loop.
#ifndef SYNOD_COMMON_HTTP_CLIENT_CONNECTION_H_
#define SYNOD_COMMON_HTTP_CLIENT_CONNECTION_H_

#include <cstdint>
#include <memory>
#include <optional>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "common/http/header_list.h"
#include "common/http/http2_session.h"
#include "common/http/http2_stream.h"
#include "common/http/token_bucket.h"
#include "common/net/event_loop.h"

namespace synod {

struct ClientConnectionOptions {
  SessionOptions session = {};
  absl::Duration connect_timeout = absl::Seconds(2);  // Includes waiting for SETTINGS.
  // A PING is sent after the connection has been idle for ping_interval, and the server must
  // respond within ping_timeout.
  absl::Duration ping_interval = absl::InfiniteDuration();
  absl::Duration ping_timeout = absl::Seconds(5);
  // Sends empty SETTINGS frames in place of PING frames. By default, a gRPC server closes a
  // connection that pings more often than every five minutes (gRFC A8).
  bool ping_with_settings = false;
  // After ping_timeout, the connection is retired, and its streams may wait this much longer.
  absl::Duration unresponsive_timeout = absl::ZeroDuration();
  // PING timeout used by CheckLiveness().
  absl::Duration liveness_check_timeout = absl::Milliseconds(500);
};

class ClientConnection final : public Http2Session::Owner, public EventLoop::Handler {
 public:
  enum class State { kConnecting, kReady, kRetired, kClosed };

  class Observer {
   public:
    virtual ~Observer() = default;
    // Called when the connection starts accepting streams.
    virtual void OnReady() = 0;
    // Called when connect_timeout or ping_timeout has expired.
    virtual void OnTimeout(const ClientConnection& /*connection*/) {}
    // Called after the connection has closed and its streams have been notified. The observer must
    // delete the connection with DeleteLater().
    virtual void OnConnectionClosed(ClientConnection* connection, absl::string_view reason) = 0;
  };

  // `transport` does not have to be connected yet. `loop` and `observer` must outlive the
  // connection.
  ClientConnection(EventLoop* loop, std::unique_ptr<Transport> transport,
                   const ClientConnectionOptions& options, Observer* observer);
  ~ClientConnection() override;

  void Start();

  bool uses_tls() const { return uses_tls_; }

  // Returns kClosed as soon as the session ends, even while its streams are still being notified.
  // This ensures that a retry triggered by such a notification never picks this connection.
  State state() const { return session_->closed() ? State::kClosed : state_; }
  // Returns whether the HTTP/2 handshake ever completed, even if the connection is now retired or
  // closed.
  bool established() const { return established_; }
  uint32_t stream_count() const { return stream_count_; }
  // Returns true from Observer::OnTimeout() until the server sends a frame.
  bool is_unresponsive() const { return is_unresponsive_; }
  // Returns when the last HEADERS frame arrived.
  MonotonicTime last_response_time() const { return last_response_time_; }
  // Returns true if another stream can be opened now. A stream that has been reset and detached
  // stops counting toward the limit immediately, even before its RST_STREAM is written.
  bool HasCapacity() const;

  // Opens a stream. Returns false if the session rejects it. Precondition: the connection is
  // ready. Unless HasCapacity() is true or the caller has reset another stream to make room, the
  // stream waits in the session until another one ends.
  bool Submit(const HeaderList& headers, Http2Stream* stream);
  Http2Session& session() { return *session_; }

  // Stops accepting new streams and closes the connection after the last stream ends.
  void Retire();

  // Sends a PING immediately and closes the connection unless the server responds within
  // liveness_check_timeout. Use this when other evidence suggests that the server is down. Does
  // nothing if pings are disabled.
  void CheckLiveness();

  void OnStreamClosed() override;
  void OnEarlyReset() override;  // This side reset a stream soon after opening it.
  void OnFrame(const nghttp2_frame& frame, bool sent) override;
  void OnSessionClosed(absl::string_view reason) override;

  // Closes a retired connection that has no streams. Runs outside the session's callbacks.
  void OnFlush() override;

 private:
  bool pings_enabled() const { return options_.ping_interval < absl::InfiniteDuration(); }
  void OnConnectTimeout();
  void OnPingTimer();
  void OnPingTimeout();
  void SendPing(absl::Duration timeout);
  void StartPingTimer(absl::Duration delay);

  EventLoop* const loop_;
  const ClientConnectionOptions options_;
  Observer* const observer_;
  const bool uses_tls_;
  const std::unique_ptr<Http2Session> session_;
  State state_ = State::kConnecting;
  bool established_ = false;
  bool is_unresponsive_ = false;
  MonotonicTime last_response_time_ = MonotonicTime::InfinitePast();
  uint32_t stream_count_ = 0;
  TokenBucket early_reset_limiter_;  // Limits resets of new streams (HTTP/2 Rapid Reset).
  std::optional<MonotonicTime> ping_send_time_;  // Send time of the outstanding PING, if any.
  absl::Duration pending_ping_timeout_;          // Timeout of the outstanding PING.
  uint64_t ping_offset_ = 0;                     // Position of that PING in the output.
  uint64_t acknowledged_bytes_ = 0;              // As of the last check of that PING.
  EventLoop::TimerId timer_;                     // Connect timer, later reused as the ping timer.
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_CLIENT_CONNECTION_H_
