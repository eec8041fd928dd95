// Runs a node's API server in this process, on top of the real state machine, and calls it over
// gRPC or through the JSON gateway.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_FUZZ_API_CLIENT_H_
#define SYNOD_TESTS_FUZZ_API_CLIENT_H_

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "services/api/client_server.h"
#include "services/store/kv/state_machine.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::fuzz {

struct ApiMethod {
  const google::protobuf::MethodDescriptor* descriptor = nullptr;
  std::string grpc_path = {};
  std::string json_path = {};  // empty if the gateway does not serve the method

  // Returns true if a call may block until another client acts.
  bool may_block() const;
};

// Returns all methods of the etcd services, in a fixed order.
const std::vector<ApiMethod>& ApiMethods();

// Returns the method named `name`, such as "Put". Precondition: the method exists.
const ApiMethod& FindApiMethod(absl::string_view name);

struct ApiCall {
  const ApiMethod* method = nullptr;
  std::vector<std::shared_ptr<const google::protobuf::Message>> requests = {};
  std::string token = {};  // empty for no token
  test::Headers metadata = {};
  bool use_json = false;
};

struct ApiResult {
  enum class Outcome {
    kOk,        // completed successfully, or still open
    kRejected,  // failed with an error that guarantees the call had no effect
    kUnknown,   // failed with a timeout or UNAVAILABLE
  };

  Outcome outcome = Outcome::kOk;
  // The responses received so far, as serialized protobuf messages even for JSON calls.
  std::vector<std::string> responses = {};
  std::string error = {};
  bool ended = false;  // whether the server has ended the stream
};

class ApiClient {
 public:
  ApiClient();
  ~ApiClient();

  // Sends the call and returns its stream ID. Normally waits until the call completes. For a watch,
  // Send() waits only for the first response. For an RPC that may block, Send() waits only briefly.
  // In both cases, the stream stays open. CHECK-fails if the node does not respond.
  int32_t Send(const ApiCall& call);

  // Returns the responses received so far for `call` on `stream_id`. CHECK-fails if a response is
  // malformed.
  ApiResult GetResult(const ApiCall& call, int32_t stream_id);

  std::shared_ptr<const kv::ReadView> state() const { return node_.View(); }

 private:
  api::TestNode node_;
  std::unique_ptr<api::ClientServer> server_;
  std::unique_ptr<test::RawPeer> connection_;
};

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_API_CLIENT_H_
