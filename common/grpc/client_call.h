// One gRPC call at the client, on a connection that may have others: messages both ways, then a
// status.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md.
// Thread-safety: none; the connection's event loop owns it.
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
  explicit GrpcClientCall(size_t max_message_bytes) : reader_(max_message_bytes) {}

  // Calls "/package.Service/Method" of the server that `authority` names. Once; OnDone follows.
  // False, and it does not, when the connection takes no more calls. Preconditions: it is ready,
  // and outlives the call.
  bool Start(ClientConnection* connection, absl::string_view authority, absl::string_view path);

  // `message` comes from GrpcFrame. Does nothing once the call is done.
  void Send(std::string message);

  // Tells the server that no more messages follow.
  void CloseSend();

  // Replaces the limit on the size of the server's messages for the rest of the call.
  void SetMaxMessageBytes(size_t bytes) { reader_.set_max_message_bytes(bytes); }

  // What was sent and has not left for the connection.
  size_t unsent() const { return body.unsent(); }

 protected:
  virtual void OnMessage(absl::string_view bytes) = 0;
  // Some of what was sent has left for the connection.
  virtual void OnWritable() {}
  // The server's status, or Unavailable with the reason when the connection was lost before. May
  // delete the call.
  virtual void OnDone(const absl::Status& status) = 0;

 private:
  void OnHeaders(HeaderList&& headers, bool end_stream) final;
  void OnData(absl::string_view bytes) final;
  void OnEnd(HeaderList&& trailers) final;
  void OnHeadersTooLarge() final;
  void OnSent(size_t) final { OnWritable(); }
  void OnSendComplete() final {}
  void OnClose(const StreamEnd& end) final;

  // Whatever else comes, this is how it ended.
  void End(absl::Status status);

  GrpcMessageReader reader_;
  ClientConnection* connection_ = nullptr;
  std::optional<absl::Status> status_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_CLIENT_CALL_H_
