// The client's end of one HTTP/2 connection: its opening, the streams that it has room for, pings
// that find out whether the server is still there, and a retreat that ends no stream.
//
// It is ready once the server's SETTINGS are there: from then on it is known how many streams it
// takes, and one that gets a place never waits for another. It retires by itself before a
// server would end it, with all its streams, for the number of those that were reset.
//
// Thread-safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_HTTP_CLIENT_CONNECTION_H_
#define SYNOD_COMMON_HTTP_CLIENT_CONNECTION_H_

#include <cstdint>
#include <memory>
#include <optional>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/http/header_list.h"
#include "common/http/http2_session.h"
#include "common/http/http2_stream.h"
#include "common/http/token_bucket.h"
#include "common/net/event_loop.h"

namespace synod {

struct ClientConnectionOptions {
  SessionOptions session = {};
  absl::Duration connect_timeout = absl::Seconds(2);  // until the server's SETTINGS
  // How long the server may be silent before it is asked by a PING, and then for the answer.
  // Infinite: never asked; the server may not allow it.
  absl::Duration ping_interval = absl::InfiniteDuration();
  absl::Duration ping_timeout = absl::Seconds(5);
  // For the answer when others hear nothing of the server.
  absl::Duration suspect_ping_timeout = absl::Milliseconds(500);
};

class ClientConnection final : public Http2Session::Owner, public EventLoop::Handler {
 public:
  enum class State { kConnecting, kReady, kRetired, kClosed };

  class Observer {
   public:
    virtual ~Observer() = default;
    // From now on it takes streams.
    virtual void OnReady() = 0;
    // It is gone, and its streams have been told. Deleting it is the observer's, by DeleteLater.
    virtual void OnConnectionClosed(ClientConnection* connection, absl::string_view reason) = 0;
  };

  // The transport is still being connected. Loop and observer outlive the connection.
  ClientConnection(EventLoop* loop, std::unique_ptr<Transport> transport,
                   const ClientConnectionOptions& options, Observer* observer);
  ~ClientConnection() override;

  void Start();

  bool uses_tls() const { return uses_tls_; }

  // Closed from the session's end on: also while its streams are being told, who may ask for a
  // place elsewhere.
  State state() const { return session_->closed() ? State::kClosed : state_; }
  // The server has spoken HTTP/2 on it, now or before it retired or closed.
  bool established() const { return established_; }
  uint32_t streams() const { return streams_; }
  // True when one more stream may be opened now. The place of one that was reset and detached is
  // free at once, though the reset is still to be written.
  bool HasCapacity() const;

  // Opens a stream. Precondition: HasRoom(), or it is ready and one was reset for this one. False
  // when the session refused it after all.
  bool Submit(const HeaderList& headers, Http2Stream* stream);
  Http2Session& session() { return *session_; }

  // No new streams; closes after the last one.
  void Retire();

  // Others hear nothing of the server: asks it by a PING at once, and closes unless it answers
  // soon. Does nothing where pings are not allowed.
  void CheckLiveness();

  void OnStreamClosed() override;
  void OnEarlyReset() override;
  void OnFrame(const nghttp2_frame& frame, bool sent) override;
  void OnSessionClosed(absl::string_view reason) override;

  // Closes when retired and empty: outside of the session's callbacks.
  void OnFlush() override;

 private:
  bool may_ping() const { return options_.ping_interval < absl::InfiniteDuration(); }
  void OnConnectTimeout();
  void OnPingTimer();
  void AwaitPing(absl::Duration limit);
  void StartPingTimer(absl::Duration delay);

  EventLoop* const loop_;
  const ClientConnectionOptions options_;
  Observer* const observer_;
  const bool uses_tls_;
  const std::unique_ptr<Http2Session> session_;
  State state_ = State::kConnecting;
  bool established_ = false;
  uint32_t streams_ = 0;
  TokenBucket early_resets_;
  std::optional<absl::Duration> pinged_at_;  // while that PING waits for a sign of life
  absl::Duration ping_limit_;                // for how long it does
  EventLoop::TimerId timer_;                 // connecting, then pings
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_CLIENT_CONNECTION_H_
