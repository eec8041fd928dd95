// One connection of a client to a server, and the exchanges on it.
//
// What a client may do is bounded here: the time it takes for headers and for reading, streams,
// resets and control frames per second.
//
// Thread-safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_HTTP_SERVER_SERVER_CONNECTION_H_
#define SYNOD_COMMON_HTTP_SERVER_SERVER_CONNECTION_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/http/http1_session.h"
#include "common/http/http2_session.h"
#include "common/http/http_session.h"
#include "common/http/server/server_options.h"
#include "common/http/token_bucket.h"
#include "common/net/event_loop.h"
#include "common/net/transport.h"

namespace synod {

class ServerConnection;

// What a server does with one request. It lives until it says so by ServerConnection::End, which it
// must do after its stream has closed, whoever it still waits for.
class Exchange {
 public:
  virtual ~Exchange() = default;
  virtual Http2Stream* stream() = 0;
  // The server shuts down, and there will be no new exchange: one that has no end of its own ends.
  virtual void OnDrain() {}
  // The server shuts down and has waited long enough: answers as well as that is still possible.
  virtual void Abort(absl::string_view reason) = 0;
  // Every few seconds: ends the exchange when its client has kept it waiting for longer than
  // `limit`.
  virtual void CheckStall(absl::Duration limit) = 0;
  // Whether nothing but the client keeps the exchange from ending.
  virtual bool IsComplete() const { return false; }

 private:
  friend class ServerConnection;
  size_t index_ = 0;  // in the connection's list
  size_t fixed_bytes_ = 0;
  size_t buffer_bytes_ = 0;
};

// Makes the exchanges of one event loop, but for GET and HEAD, which ask for pages.
class HttpService {
 public:
  virtual ~HttpService() = default;
  // The stream receives the headers next. If they were too large, only content-type is left of
  // them, and the stream gets OnHeadersTooLarge instead. Returning null rejects the request as
  // unprocessed: REFUSED_STREAM in HTTP/2, status 503 in HTTP/1.1.
  virtual std::unique_ptr<Exchange> Begin(const HeaderList& headers,
                                          ServerConnection* connection) = 0;
};

class ServerConnection final : public EventLoop::Handler, public Http2Session::Owner {
 public:
  class Owner {
   public:
    virtual ~Owner() = default;
    // It was ended for what the client did; OnGone follows.
    virtual void OnClosedForAbuse() = 0;
    // It is closed and its exchanges have ended. Deleting it is the owner's, by DeleteLater.
    virtual void OnConnectionClosed(ServerConnection* connection) = 0;
    // Changes the bytes that one connection's exchanges hold. Returns false, and changes nothing,
    // if an increase exceeds the connection's share.
    virtual bool ChargeMemory(const ServerConnection&, size_t /*before*/, size_t /*after*/) {
      return true;
    }
  };

  // All but the transport outlive the connection.
  ServerConnection(EventLoop* loop, std::unique_ptr<Transport> transport, std::string host,
                   const HttpServerOptions& options, HttpService* service, Owner* owner);
  ~ServerConnection() override;

  void Start();

  // Two GOAWAYs, the second once the client has seen the first, so that no stream that is on its
  // way is refused; then closes after the last exchange. Idempotent.
  void Drain();
  // Aborts the exchanges that are left and closes once their answers are written.
  void Abort(absl::string_view reason);
  // Closes now. Not from within a callback of the session.
  void Close(absl::string_view reason);

  // Exempts the connection from HttpServerOptions::identify_timeout.
  void MarkIdentified() { close_at_ = absl::InfiniteDuration(); }

  // The socket, for setting options while the session is open.
  int fd() const { return fd_; }
  EventLoop& loop() const { return *loop_; }
  // The client's IP address.
  const std::string& host() const { return host_; }
  bool uses_http1() const { return http1_ != nullptr; }
  // When the connection was opened or last received a request.
  absl::Duration last_used() const { return last_used_; }
  // Whether it may be closed to admit another connection; see ListenerRole.
  bool IsEvictable() const;
  // What carries the streams of the exchanges.
  HttpSession& session() const;
  // Has an exchange whose stream is carried by another one.
  void Adopt(std::unique_ptr<Exchange> exchange);
  // Declares that the exchange now buffers `bytes`. Returns false, and keeps the previous charge,
  // if that exceeds the connection's share of exchange_memory_bytes.
  bool ChargeBuffer(Exchange* exchange, size_t bytes) {
    if (bytes <= kUnchargedBufferBytes) bytes = 0;
    return bytes == exchange->buffer_bytes_ || Recharge(exchange->buffer_bytes_, bytes);
  }
  // Deletes the exchange. Precondition: its stream is closed.
  void End(Exchange* exchange);

  Http2Stream* OnNewStream(const HeaderList& headers) override;
  void OnFrame(const nghttp2_frame& frame, bool sent) override;
  void OnMisuse() override;
  void OnOtherProtocol(std::unique_ptr<Transport> transport,
                       absl::string_view initial_bytes) override;
  void OnHandshakeFailed(absl::string_view reason) override;
  void OnSessionClosed(absl::string_view reason) override;

  // Closes when drained and empty: outside of the session's callbacks.
  void OnFlush() override;

  // What all connections of one host use on one thread.
  struct HostUsage {
    size_t connections = 0;
    size_t exchange_bytes = 0;
  };

  // The owner sets these.
  size_t index = 0;
  HostUsage* host_usage = nullptr;

 private:
  enum class DrainState { kNotStarted, kAnnounced, kFinal };

  // The estimated size of an exchange without its headers. It includes a small buffer.
  static constexpr size_t kExchangeBytes = 2 << 10;
  static constexpr size_t kUnchargedBufferBytes = 1 << 10;

  // Replaces `charge`, a part of charged_bytes_, with `bytes` if the owner allows it.
  bool Recharge(size_t& charge, size_t bytes);
  void FinishDrain();
  // Counts and logs, once, that the client has itself to blame for the end of its connection.
  void RecordAbuse(absl::string_view reason);
  // Ends it so by a GOAWAY that says why; or at once, for a client that would not read that.
  void TerminateForAbuse(absl::string_view reason);
  void CloseForAbuse(absl::string_view reason);
  void CheckTimeouts();
  void CheckClient(absl::Duration headers_open);
  void CheckAlive();

  EventLoop* const loop_;
  const HttpServerOptions& options_;
  HttpService* const service_;
  Owner* const owner_;
  const std::string host_;
  const int fd_;  // the transport's, for the client's address
  const std::unique_ptr<Http2Session> session_;
  std::unique_ptr<Http1Session> http1_;  // once the client speaks that
  std::vector<std::unique_ptr<Exchange>> exchanges_;
  size_t charged_bytes_ = 0;
  absl::Duration last_used_;
  DrainState drain_state_ = DrainState::kNotStarted;
  bool settings_received_ = false;  // the client's SETTINGS are there
  bool abusive_ = false;
  bool session_ended_ = false;
  absl::Duration pinged_at_ = -absl::InfiniteDuration();  // for its silence
  absl::Duration close_at_;                               // unless the client is identified by then
  TokenBucket misuses_;
  TokenBucket control_frames_;
  EventLoop::TimerId check_timer_;
  EventLoop::TimerId drain_timer_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_SERVER_CONNECTION_H_
