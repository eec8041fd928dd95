// Client side of a gRPC call. It exchanges messages in both directions and ends with a status.
// Several calls may share a connection.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md.
// Not thread-safe. Use it only on the connection's event loop.
#ifndef SYNOD_COMMON_GRPC_CLIENT_CALL_H_
#define SYNOD_COMMON_GRPC_CLIENT_CALL_H_

#include <cstddef>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/grpc/message_reader.h"
#include "common/http/client_connection.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"

namespace synod {

class GrpcClientCall : private Http2Stream {
 public:
  explicit GrpcClientCall(size_t max_message_bytes) : reader_(max_message_bytes) {
    reader_.TrustSender();
  }

  // Starts a call to `path` ("/package.Service/Method") on the server named by `authority`. Returns
  // false if the connection is not accepting new calls. Otherwise, OnDone() eventually runs. Each
  // object may be started only once. Precondition: `connection` is ready and outlives the call.
  bool Start(ClientConnection* connection, absl::string_view authority, absl::string_view path,
             const HeaderList& metadata = {});

  // Sends a message framed by GrpcFrame(). Does nothing once the call is done.
  void Send(std::string message);
  void Send(ByteQueue message);

  // Half-closes the call. No more messages may be sent.
  void CloseSend();

  // Resets the stream and allows this object to be deleted. OnDone() is not called. Does nothing
  // unless the call is running.
  void Abandon();

  // Returns whether the server reset the stream without processing the call.
  bool was_refused() const { return was_refused_; }

  // Returns the received part of an incomplete message, with its prefix.
  absl::string_view partial_frame() const { return reader_.partial_frame(); }

  // Changes the maximum size of a response message for the rest of the call.
  void SetMaxMessageBytes(size_t bytes) { reader_.set_max_message_bytes(bytes); }

  // Returns the number of bytes passed to Send() but not yet written to the connection. (`body` is
  // inherited from Http2Stream.)
  size_t unsent_size() const { return body.unsent_size(); }

 protected:
  virtual void OnMessage(absl::string_view bytes) = 0;
  // Called when some buffered bytes have been written to the connection.
  virtual void OnWritable() {}
  // Called with the server's status, or with Unavailable if the connection was lost first. May
  // delete this object.
  virtual void OnDone(const absl::Status& status) = 0;

 private:
  void OnHeaders(HeaderList&& headers, bool end_stream) final;
  void OnData(absl::string_view bytes) final;
  void OnEnd(HeaderList&& trailers) final;
  void OnHeadersTooLarge() final;
  void OnSent(size_t) final { OnWritable(); }
  void OnSendComplete() final { is_request_sent_ = true; }
  void OnClose(const StreamEnd& end) final;

  // Sets the final status and resets the stream. Does nothing if the status is already set.
  void End(absl::Status status);
  void EndWithTrailers(const HeaderList& trailers);

  GrpcMessageReader reader_;
  ClientConnection* connection_ = nullptr;
  std::optional<absl::Status> status_;
  bool is_request_sent_ = false;
  bool was_refused_ = false;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_CLIENT_CALL_H_
