// A node's API layer over the real state machine, and a client that calls it by gRPC or through the
// JSON gateway.
//
// Thread-safety: none.
#ifndef SYNOD_TESTS_FUZZ_API_CLIENT_H_
#define SYNOD_TESTS_FUZZ_API_CLIENT_H_

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "services/api/client_server.h"
#include "services/kv/state_machine.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::fuzz {

struct ApiMethod {
  const google::protobuf::MethodDescriptor* descriptor = nullptr;
  std::string grpc_path = {};
  std::string json_path = {};  // empty if the gateway does not serve the method

  // Whether a call may get no response until another client acts.
  bool waits_for_others() const;
};

// Every method of etcd's services, in a fixed order.
const std::vector<ApiMethod>& ApiMethods();

// Precondition: a method has this name, such as "Put".
const ApiMethod& FindApiMethod(absl::string_view name);

struct ApiCall {
  const ApiMethod* method = nullptr;
  std::vector<std::shared_ptr<const google::protobuf::Message>> requests = {};
  std::string token = {};  // empty: none
  test::Headers metadata = {};
  bool json = false;
};

struct ApiResult {
  enum class Outcome {
    kOk,        // completed successfully, or still open
    kRejected,  // failed with an error that says that it had no effect
    kUnknown,   // timed out or was unavailable
  };

  Outcome outcome = Outcome::kOk;
  // The responses so far, serialized as protobuf messages for either protocol.
  std::vector<std::string> responses = {};
  std::string error = {};
  bool ended = false;
};

class ApiClient {
 public:
  ApiClient();
  ~ApiClient();

  // Sends the call and returns the stream's ID. Waits for the end of the call, for the first
  // response of a watch, or briefly for a call that waits for other clients. Such streams stay
  // open. CHECK-fails if the node does not respond.
  int32_t Send(const ApiCall& call);

  // Returns what has arrived for `call` on `stream`. CHECK-fails if a response is malformed.
  ApiResult Result(const ApiCall& call, int32_t stream);

  std::shared_ptr<const kv::ReadView> state() const { return node_.View(); }

 private:
  api::TestNode node_;
  std::unique_ptr<api::ClientServer> server_;
  std::unique_ptr<test::RawPeer> connection_;
};

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_API_CLIENT_H_
