// An echo server and client built on the gRPC library. Messages are plain strings, so no .proto
// file is needed.
//
// The server counts all calls. The last component of the request path selects the method:
//   Unary   Echoes the first message.
//   Count   Reads a number n and responds with n messages, "0" to "n-1".
//   Sum     Reads all messages and responds with the sum of their sizes.
//   Chat    Echoes each message immediately.
//   Fail    Returns a trailers-only FAILED_PRECONDITION error with the text "the message".
//   Hang    Reads one message and does not respond until the client cancels.
//
// Every method except Fail also echoes the client's metadata entries whose names start with "x-".
// These entries appear in both the initial and the trailing metadata, with "echo-" prepended to
// each name.
#ifndef SYNOD_TESTS_SUPPORT_HTTP2_GRPC_ECHO_H_
#define SYNOD_TESTS_SUPPORT_HTTP2_GRPC_ECHO_H_

#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>

#include <cstdint>
#include <memory>
#include <string>

#include "absl/strings/string_view.h"
#include "tests/support/event_count.h"

namespace synod::test {

grpc::ByteBuffer ToBuffer(absl::string_view text);
std::string FromBuffer(const grpc::ByteBuffer& buffer);

class EchoServer {
 public:
  // Listens on 127.0.0.1:`port`, or on a free port if `port` is 0.
  explicit EchoServer(uint16_t port = 0);
  ~EchoServer();

  std::string address() const;
  uint16_t port() const { return static_cast<uint16_t>(port_); }
  const testing::EventCount& calls() const { return calls_; }
  const testing::EventCount& canceled_calls() const { return canceled_calls_; }

  // Sends GOAWAY and waits for in-flight calls to finish. The destructor cancels them instead.
  void ShutdownGracefully();

 private:
  class Service;

  testing::EventCount calls_;
  testing::EventCount canceled_calls_;
  std::unique_ptr<Service> service_;
  int port_ = 0;
  std::unique_ptr<grpc::Server> server_;
};

// A client with its own connection.
class EchoClient {
 public:
  explicit EchoClient(uint16_t port);
  explicit EchoClient(const std::shared_ptr<grpc::Channel>& channel)
      : channel_(channel), stub_(channel) {}

  // Makes a blocking unary call.
  grpc::Status Unary(const std::string& method, absl::string_view request, std::string* response,
                     grpc::ClientContext* context = nullptr);

  using Stream = grpc::ClientAsyncReaderWriter<grpc::ByteBuffer, grpc::ByteBuffer>;

  // A bidirectional stream with blocking operations.
  class Chat {
   public:
    Chat(EchoClient* client, const std::string& method);
    ~Chat();
    bool Write(absl::string_view message);
    bool WritesDone();
    bool Read(std::string* message);
    grpc::Status Finish();
    grpc::ClientContext& context() { return context_; }

   private:
    bool AwaitCompletion();

    grpc::ClientContext context_;
    grpc::CompletionQueue queue_;
    std::unique_ptr<Stream> stream_;
    bool finished_ = false;
  };

 private:
  std::shared_ptr<grpc::Channel> channel_;
  grpc::GenericStub stub_;
};

}  // namespace synod::test

#endif  // SYNOD_TESTS_SUPPORT_HTTP2_GRPC_ECHO_H_
