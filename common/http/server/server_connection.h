// The server side of a client connection, and the requests in progress on it (see Exchange).
//
// Enforces the per-connection limits: the time that the client may take to send headers and read
// responses, the maximum number of streams, and rate limits on resets and control frames.
//
// Thread safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_HTTP_SERVER_SERVER_CONNECTION_H_
#define SYNOD_COMMON_HTTP_SERVER_SERVER_CONNECTION_H_

#include <any>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/monotonic_time.h"
#include "common/http/http1_session.h"
#include "common/http/http2_session.h"
#include "common/http/http_session.h"
#include "common/http/server/server_options.h"
#include "common/http/token_bucket.h"
#include "common/net/event_loop.h"
#include "common/net/transport.h"

namespace synod {

class ServerConnection;

// The server's handling of one request. Once its stream has closed and any pending work has
// completed, an exchange must call ServerConnection::End(), which deletes it.
class Exchange {
 public:
  virtual ~Exchange() = default;
  virtual Http2Stream* stream() = 0;
  // Called when the server is shutting down and accepts no new exchanges. If this exchange could
  // run indefinitely, it must end itself now.
  virtual void OnDrain() {}
  // Called when the shutdown grace period has expired. Sends a final response if possible.
  virtual void Abort(absl::string_view reason) = 0;
  // Called every few seconds. Ends the exchange if it has been waiting for its client for longer
  // than `limit`.
  virtual void CheckStall(absl::Duration limit) = 0;
  // Returns true if a control listener may abandon this exchange to admit another connection.
  virtual bool IsEvictable() const { return false; }

 private:
  friend class ServerConnection;
  size_t index_ = 0;                // Index in ServerConnection::exchanges_.
  size_t fixed_charge_bytes_ = 0;   // Memory charged for the exchange and its headers.
  size_t buffer_charge_bytes_ = 0;  // Memory charged by ServerConnection::ChargeBuffer().
};

// Creates the exchanges of one event loop. GET and HEAD requests go to HttpEndpoints instead.
class HttpService {
 public:
  virtual ~HttpService() = default;
  // Returns the exchange for a new request. The headers are then delivered to the exchange's
  // stream. If the headers were too large, only content-type is present and the stream gets
  // OnHeadersTooLarge() instead. If this method returns null, the request is refused with
  // REFUSED_STREAM (HTTP/2) or status 503 (HTTP/1.1).
  virtual std::unique_ptr<Exchange> Begin(const HeaderList& headers,
                                          ServerConnection* connection) = 0;

  // Called for a new connection, before its first request.
  virtual void OnConnection(ServerConnection* /*connection*/) {}
};

class ServerConnection final : public EventLoop::Handler, public Http2Session::Owner {
 public:
  class Owner {
   public:
    virtual ~Owner() = default;
    // Called when the connection is terminated for client misbehavior. OnConnectionClosed()
    // follows.
    virtual void OnClosedForAbuse() = 0;
    // Called when the connection is closed and all its exchanges have ended. The owner must delete
    // the connection with DeleteLater().
    virtual void OnConnectionClosed(ServerConnection* connection) = 0;
    // Returns false if changing the memory charged to a connection would exceed its share of
    // HttpServerOptions::exchange_memory_bytes.
    virtual bool HasRoom(const ServerConnection&, size_t /*before*/, size_t /*after*/) const {
      return true;
    }
    virtual void ChargeMemory(const ServerConnection&, size_t /*before*/, size_t /*after*/) {}
    // Returns the unused part of HttpServerOptions::exchange_memory_bytes.
    virtual size_t free_memory_bytes() const { return SIZE_MAX; }
    // Closes the connections that hold the most memory, at the end of this loop iteration.
    virtual void ReclaimMemory() {}
  };

  // `loop`, `options`, `service`, and `owner` must outlive the connection.
  ServerConnection(EventLoop* loop, std::unique_ptr<Transport> transport, std::string host,
                   const HttpServerOptions& options, HttpService* service, Owner* owner);
  ~ServerConnection() override;

  void Start();

  // Shuts down gracefully and closes the connection after the last exchange. First sends an
  // advisory GOAWAY. The final GOAWAY follows after a delay, to avoid rejecting streams that are
  // already in flight. Idempotent.
  void Drain();
  // Aborts the remaining exchanges and closes the connection once their responses are written.
  void Abort(absl::string_view reason);
  // Closes the connection immediately. Must not be called from a session callback.
  void Close(absl::string_view reason);

  // Records that the client has identified itself (for example, a peer has completed its
  // handshake), which exempts the connection from HttpServerOptions::identify_timeout.
  void MarkIdentified() { identify_deadline_ = MonotonicTime::InfiniteFuture(); }

  EventLoop& loop() const { return *loop_; }
  // Returns the client's IP address.
  const std::string& host() const { return host_; }
  // Returns HttpSession::PeerName(). Valid from the first request on, and readable from any thread.
  const std::string& peer_name() const { return *peer_name_; }
  // Returns the host:port at which the client has reached this server.
  std::string local_address() const;
  bool uses_tls() const { return uses_tls_; }
  bool uses_http1() const { return http1_ != nullptr; }
  // Returns the time when the connection was opened or last received a request.
  MonotonicTime last_used_time() const { return last_used_time_; }
  // Returns whether the connection may be closed to admit another one. See ListenerRole in
  // server_options.h.
  bool IsEvictable() const;
  // Returns the session that carries the streams of the exchanges.
  HttpSession& session() const;
  // Takes ownership of an inner exchange, such as the gRPC call behind a JSON request.
  void Adopt(std::unique_ptr<Exchange> exchange);
  // Updates the memory charged for the exchange's buffers to `bytes`. If this would exceed the
  // connection's share of HttpServerOptions::exchange_memory_bytes, returns false and changes
  // nothing.
  bool ChargeBuffer(Exchange* exchange, size_t bytes) {
    if (bytes <= kUnchargedBufferBytes) bytes = 0;
    return bytes == exchange->buffer_charge_bytes_ ||
           UpdateCharge(exchange->buffer_charge_bytes_, bytes);
  }
  // Like ChargeBuffer(), but for data that the exchange cannot reject. If the memory runs out, the
  // server closes the connections that hold the most. Their clients see UNAVAILABLE.
  void ForceChargeBuffer(Exchange* exchange, size_t bytes) {
    if (bytes <= kUnchargedBufferBytes) bytes = 0;
    if (bytes == exchange->buffer_charge_bytes_) return;
    SetCharge(exchange->buffer_charge_bytes_, bytes);
    if (free_memory_bytes() == 0) owner_->ReclaimMemory();
  }
  size_t exchange_count() const { return exchanges_.size(); }
  size_t charged_bytes() const { return charged_bytes_; }
  size_t free_memory_bytes() const { return owner_->free_memory_bytes(); }

  // Registers a stream that may stay open indefinitely. The connection's stream limit grows so that
  // such streams leave at least half of `max_streams_per_connection` to other calls.
  void AddLongLivedStream();
  void RemoveLongLivedStream() { --long_lived_streams_; }

  // Logs and counts that `limit` has acted on this client. `path` is that of the call, if any.
  void RecordLimit(Limit limit, absl::string_view path = {}) const;

  // Deletes the exchange. Precondition: its stream is closed.
  void End(Exchange* exchange);
  // Like End(), but lets the caller delete the exchange. The connection lasts until the handlers of
  // the current loop iteration have been flushed, but must no longer be charged for the exchange.
  std::unique_ptr<Exchange> Release(Exchange* exchange);

  Http2Stream* OnNewStream(const HeaderList& headers) override;
  void OnFrame(const nghttp2_frame& frame, bool sent) override;
  void OnMisuse() override;  // A stream violated the protocol or was reset right after opening.
  void OnOtherProtocol(std::unique_ptr<Transport> transport,
                       absl::string_view initial_bytes) override;
  void OnLimit(Limit limit) override { RecordLimit(limit); }
  void OnHandshakeFailed(absl::string_view reason) override;
  void OnSessionClosed(absl::string_view reason) override;

  // Closes a drained connection that has no exchanges. Runs outside the session's callbacks.
  void OnFlush() override;

  // Resources used by all connections from one host on one thread.
  struct HostUsage {
    size_t connections = 0;
    size_t exchange_bytes = 0;
  };

  // Set by the owner.
  size_t index = 0;  // Position in the owner's list of connections.
  HostUsage* host_usage = nullptr;
  size_t listener_index = 0;  // Position in HttpServerOptions::listen.

  // State that the HttpService keeps for this connection. It outlives the exchanges.
  std::any service_state;

 private:
  enum class DrainState { kNotStarted, kAnnounced, kFinal };

  // The estimated memory use of an exchange, excluding its headers. The estimate covers a buffer of
  // up to kUnchargedBufferBytes, so a buffer that small is not charged separately.
  static constexpr size_t kExchangeBytes = 2 << 10;
  static constexpr size_t kUnchargedBufferBytes = 1 << 10;

  // Sets `charge` to `bytes` and adjusts the total, charged_bytes_, accordingly. Returns false and
  // changes nothing if the owner rejects the new total.
  bool UpdateCharge(size_t& charge, size_t bytes);
  void SetCharge(size_t& charge, size_t bytes);
  std::unique_ptr<Exchange> Remove(Exchange* exchange);
  void CloseIfUnused();
  void FinishDrain();
  void AnnounceClose();
  void DrainExchanges();
  void ScheduleRetirement();  // See HttpServerOptions::max_connection_age.
  // Logs that the connection is being closed for client misbehavior, and notifies the owner. Only
  // the first call has any effect. `limit` is nullopt for a protocol error.
  void RecordAbuse(std::optional<Limit> limit, absl::string_view reason);
  // TerminateForAbuse() sends a GOAWAY with the reason. CloseForAbuse() closes the connection
  // immediately. Use it for clients that would not read the GOAWAY.
  void TerminateForAbuse(Limit limit, absl::string_view reason);
  void CloseForAbuse(Limit limit, absl::string_view reason);
  void CheckTimeouts();
  void CheckHttp2Timeouts(absl::Duration headers_duration);
  bool AllowsPausedReader() const;
  void CheckKeepalive();

  EventLoop* const loop_;
  const HttpServerOptions& options_;
  HttpService* const service_;
  Owner* const owner_;
  const std::string host_;
  std::optional<std::string> peer_name_;
  const int fd_;  // Owned by the transport. Used to get the addresses.
  const bool uses_tls_;
  const std::unique_ptr<Http2Session> session_;
  std::unique_ptr<Http1Session> http1_;  // Set if the client uses HTTP/1.1.
  uint32_t max_streams_ = options_.max_streams_per_connection;
  uint32_t long_lived_streams_ = 0;
  std::vector<std::unique_ptr<Exchange>> exchanges_;
  size_t charged_bytes_ = 0;
  MonotonicTime last_used_time_;
  DrainState drain_state_ = DrainState::kNotStarted;
  bool is_shutting_down_ = false;   // False if the connection drains only because of its age.
  bool settings_received_ = false;  // The client's SETTINGS frame has arrived.
  bool abuse_recorded_ = false;
  bool session_ended_ = false;
  MonotonicTime last_ping_time_ =
      MonotonicTime::InfinitePast();  // Time of the last keepalive PING.
  MonotonicTime identify_deadline_;   // Deadline for MarkIdentified().
  TokenBucket misuse_limiter_;
  TokenBucket control_frame_limiter_;
  EventLoop::TimerId check_timer_;
  EventLoop::TimerId drain_timer_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_SERVER_CONNECTION_H_
