// A channel for unary gRPC calls to one server. It connects when a call needs a connection, tries
// each address of the host, and replaces a connection that is lost or retired. It retries no call,
// because only the caller knows whether that is safe and whether another server is a better choice.
//
// Thread safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_GRPC_CLIENT_CHANNEL_H_
#define SYNOD_COMMON_GRPC_CLIENT_CHANNEL_H_

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "absl/status/statusor.h"
#include "common/http/client_connection.h"
#include "common/net/dialer.h"

namespace synod {

struct GrpcChannelOptions {
  DialerOptions dialer;  // Its `host_port` is also the authority of the calls.
  ClientConnectionOptions connection;
  size_t max_response_bytes;
};

class GrpcChannel final : public EventLoop::Handler, private ClientConnection::Observer {
 public:
  struct Request {
    absl::string_view path;  // Must outlive the call.
    HeaderList metadata;
    std::string frame;  // See GrpcFrame().
    MonotonicTime deadline;
    // Receives the serialized response, the server's error, DeadlineExceeded, or Unavailable if the
    // connection fails. It runs once, on the loop, and must not use the channel.
    std::function<void(absl::StatusOr<std::string>)> done;
  };

  // `loop` must outlive the channel.
  GrpcChannel(EventLoop* loop, GrpcChannelOptions options);
  ~GrpcChannel() override;

  // Starts a call. It waits while the channel is connecting or the server's stream limit is
  // reached.
  void Start(Request request);

  // Fails all calls with Unavailable. The channel must then be passed to EventLoop::DeleteLater().
  void Close(absl::string_view reason);

  // Returns true if no call is running and none has started after `time`.
  bool IsIdleSince(MonotonicTime time) const { return calls_.empty() && last_start_time_ <= time; }

 private:
  class Call;

  void OnFlush() override;
  void OnReady() override;
  void OnConnectionClosed(ClientConnection* connection, absl::string_view reason) override;

  void OnDialed(Dialer::Result transport);
  void OnConnectFailed(absl::string_view reason);
  void SubmitWaitingCalls();
  void FailWaitingCalls(absl::string_view reason);
  void Finish(uint64_t id, absl::StatusOr<std::string> result);

  EventLoop& loop_;
  const GrpcChannelOptions options_;
  Dialer dialer_;
  // Includes retired connections until their last call ends.
  std::map<ClientConnection*, std::unique_ptr<ClientConnection>> connections_;
  ClientConnection* current_ = nullptr;  // The connection for new calls.
  std::map<uint64_t, std::unique_ptr<Call>> calls_;
  std::set<uint64_t> waiting_;  // The calls that have no stream yet.
  uint64_t next_id_ = 0;
  MonotonicTime last_start_time_;
};

// Makes one call on a connection and an event loop of its own, and returns the result that is
// described at GrpcChannel::Request::done. `timeout` includes name resolution. Thread-safe.
absl::StatusOr<std::string> BlockingGrpcCall(GrpcChannelOptions options, absl::string_view path,
                                             std::string frame, absl::Duration timeout,
                                             HeaderList metadata = {});

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_CLIENT_CHANNEL_H_
