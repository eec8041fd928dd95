// A minimal client for gRPC calls, built on common/http. A PersistentConnection is one HTTP/2
// connection that reconnects automatically. Unlike the calls of a GrpcChannel, ClientCall objects
// are reusable and do not buffer responses, so that the load generator needs little CPU time.
//
// Protocol reference: doc/PROTOCOL-HTTP2.md in grpc/grpc.
//
// Not thread-safe. One event loop owns a connection and its calls.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_CLIENT_H_
#define SYNOD_SERVICES_TOOLS_BENCH_CLIENT_H_

#include <google/protobuf/message_lite.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/http/client_connection.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"
#include "common/net/event_loop.h"
#include "common/net/socket.h"
#include "common/tls/tls_context.h"

namespace synod::bench {

// A server's resolved address and its name. The name is used in error messages and as the
// :authority header.
struct Endpoint {
  std::string name;  // host:port
  SocketAddress address;
  HeaderList metadata = {};  // For every call.
};

class PersistentConnection final : private ClientConnection::Observer {
 public:
  class Observer {
   public:
    virtual ~Observer() = default;
    // Called when the connection becomes ready for RPCs, including after each reconnect.
    virtual void OnReady(PersistentConnection* connection) = 0;
  };

  // Uses TLS if `tls` is not null. All pointer arguments must outlive the connection.
  PersistentConnection(EventLoop* loop, const Endpoint& endpoint, TlsContext* tls,
                       Observer* observer);

  void Connect();

  bool is_ready() const {
    return http_ != nullptr && http_->state() == ClientConnection::State::kReady;
  }
  const Endpoint& endpoint() const { return endpoint_; }
  // Returns the reason for the most recent disconnect or failed connection attempt.
  const std::string& last_error() const { return last_error_; }

  // Returns the current connection, or null between two connection attempts.
  ClientConnection* http() const { return http_.get(); }

 private:
  void OnReady() override { observer_->OnReady(this); }
  void OnConnectionClosed(ClientConnection* connection, absl::string_view reason) override;
  void ScheduleReconnect(absl::string_view error);

  EventLoop* const loop_;
  const Endpoint endpoint_;
  TlsContext* const tls_;  // May be null.
  Observer* const observer_;
  std::unique_ptr<ClientConnection> http_;
  std::string last_error_;
};

class ClientCall : private Http2Stream {
 public:
  explicit ClientCall(PersistentConnection* connection) : connection_(connection) {}

  PersistentConnection* connection() const { return connection_; }

  // Sends a request. `frame` must include the gRPC length prefix. The call ends with OnDone() or
  // OnUnprocessed(). The connection must be ready, and the previous call must have ended.
  void Start(const HeaderList& headers, std::string frame);
  // Like Start(), but leaves the request stream open.
  void StartStream(const HeaderList& headers, std::string frame);
  // Cancels the RPC. OnDone() then reports `error`.
  void Cancel(absl::string_view error);

 protected:
  // Called with each part of the response body, including the gRPC length prefixes.
  virtual void OnResponseData(absl::string_view bytes) = 0;
  // Called when the RPC ends. `bytes` is the size of the response message, including its length
  // prefix. `error` is empty on success. Otherwise it holds the gRPC status ("14 no leader") or a
  // transport error. This method may start the next RPC.
  virtual void OnDone(size_t bytes, const std::string& error) = 0;
  // Called instead of OnDone() if the connection was closing and the server did not process the
  // request. The RPC is safe to retry.
  virtual void OnUnprocessed() = 0;

 private:
  void OnHeaders(HeaderList&& headers, bool end_stream) override;
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&& trailers) override { ReadStatus(trailers); }
  void OnHeadersTooLarge() override { error_ = "headers too large"; }
  void OnSent(size_t) override { request_started_ = true; }
  void OnSendComplete() override {}
  void OnClose(const StreamEnd& end) override;

  void Submit(const HeaderList& headers, std::string frame, bool end_stream);
  void ReadStatus(const HeaderList& trailers);

  PersistentConnection* const connection_;
  size_t response_bytes_ = 0;
  bool request_started_ = false;  // True once part of the request message has been sent.
  bool has_status_ = false;
  std::string error_;
};

// A single call on a connection of its own. To begin, call connection()->Connect().
class DedicatedCall : public ClientCall, private PersistentConnection::Observer {
 public:
  DedicatedCall(EventLoop* loop, const Endpoint& endpoint, TlsContext* tls)
      : ClientCall(&own_connection_), own_connection_(loop, endpoint, tls, this) {}

 protected:
  // Must start the call. Called again only if the server did not process the request.
  virtual void OnConnected() = 0;

 private:
  void OnReady(PersistentConnection*) final {
    if (!std::exchange(is_started_, true)) OnConnected();
  }
  void OnUnprocessed() final { is_started_ = false; }

  PersistentConnection own_connection_;
  bool is_started_ = false;
};

// Returns the request headers for a call. `timeout` is sent as grpc-timeout unless it is infinite.
HeaderList RequestHeaders(const Endpoint& endpoint, absl::string_view path, absl::Duration timeout);

// A blocking gRPC client for the occasional calls that prepare or accompany a measurement. Each
// call uses a new connection.
//
// Thread-safe.
class BlockingClient {
 public:
  // Uses TLS if `tls` is not null. `tls` must outlive the client. `timeout` applies to each call.
  BlockingClient(Endpoint endpoint, TlsContext* tls, absl::Duration timeout)
      : endpoint_(std::move(endpoint)), tls_(tls), timeout_(timeout) {}

  // Calls the unary method at `path`. Returns Unavailable, with the reason, if the call fails.
  absl::Status Call(absl::string_view path, const google::protobuf::MessageLite& request,
                    google::protobuf::MessageLite* response) const;

 private:
  const Endpoint endpoint_;
  TlsContext* const tls_;
  const absl::Duration timeout_;
};

// Parses the body of a unary response, which starts with the gRPC length prefix. Returns false if
// the body is malformed.
bool ParseResponse(absl::string_view body, google::protobuf::MessageLite* response);

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_CLIENT_H_
