// Unary gRPC calls on common/http: one HTTP/2 connection, which is made again when it is lost, and
// calls that are used over and over.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md.
// Thread-safety: none; one event loop owns a connection and its calls.
#ifndef SYNOD_TESTS_BENCH_CLIENT_H_
#define SYNOD_TESTS_BENCH_CLIENT_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/http/header_list.h"
#include "common/http/http2_session.h"
#include "common/http/http2_stream.h"
#include "common/net/event_loop.h"
#include "common/net/socket.h"
#include "common/tls/tls_context.h"

namespace synod::bench {

// An address with its name for people and for requests.
struct Endpoint {
  std::string name;  // host:port
  SocketAddress address;
};

class ClientConnection final : public Http2Session::Owner, public EventLoop::Handler {
 public:
  class Observer {
   public:
    virtual ~Observer() = default;
    // It takes calls from now on: once connected, and each time it is connected again.
    virtual void OnReady(ClientConnection* connection) = 0;
  };

  // With `tls` it speaks that. All that is pointed to outlives the connection.
  ClientConnection(EventLoop* loop, const Endpoint& endpoint, TlsContext* tls, Observer* observer);

  void Connect();

  bool ready() const { return ready_ && !session_->closed(); }
  const std::string& authority() const { return endpoint_.name; }
  // Why it was lost, or not made, when last that happened.
  const std::string& last_error() const { return last_error_; }

  void OnStreamClosed() override;
  void OnFrame(const nghttp2_frame& frame, bool sent) override;
  void OnSessionClosed(absl::string_view reason) override;
  void OnFlush() override;

 private:
  friend class UnaryCall;

  void ConnectLater();

  EventLoop* const loop_;
  const Endpoint endpoint_;
  TlsContext* const tls_;  // may be null
  Observer* const observer_;
  std::unique_ptr<Http2Session> session_;  // null between two
  bool ready_ = false;                     // the server's SETTINGS are there, and no GOAWAY
  uint32_t streams_ = 0;
  std::string last_error_;
};

class UnaryCall : private Http2Stream {
 public:
  explicit UnaryCall(ClientConnection* connection) : connection_(connection) {}

  ClientConnection* connection() const { return connection_; }

  // Sends a request, whose frame begins with gRPC's prefix; OnDone follows. Precondition: the
  // connection is ready, and the last call is done.
  void Start(const HeaderList& headers, std::string frame);
  // Gives up on it, with this error; OnDone follows.
  void Cancel(absl::string_view error);

 protected:
  // The answer's message has `bytes` with its prefix. `error` is empty for a call that went well,
  // otherwise gRPC's status ("14 no leader") or what went wrong below it. May start the next call.
  virtual void OnDone(size_t bytes, const std::string& error) = 0;
  // Instead of OnDone: the connection was on its way out, and the server has not acted on the call,
  // which can be started again.
  virtual void OnUnprocessed() = 0;

 private:
  void OnHeaders(HeaderList&& headers, bool end_stream) override;
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&& trailers) override { ReadStatus(trailers); }
  void OnHeadersTooLarge() override { error_ = "headers too large"; }
  void OnSent(size_t) override { sent_ = true; }
  void OnSendComplete() override {}
  void OnClose(const StreamEnd& end) override;

  void ReadStatus(const HeaderList& trailers);

  ClientConnection* const connection_;
  size_t bytes_ = 0;
  bool sent_ = false;  // something of its message
  bool has_status_ = false;
  std::string error_;
};

// The headers of a call. `timeout` is what the server hears of the client's patience.
HeaderList RequestHeaders(absl::string_view authority, absl::string_view path,
                          absl::Duration timeout);

}  // namespace synod::bench

#endif  // SYNOD_TESTS_BENCH_CLIENT_H_
