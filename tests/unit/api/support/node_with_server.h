// A TestNode behind a real server on a free loopback port, with a client channel connected to it.
#ifndef SYNOD_TESTS_UNIT_API_SUPPORT_NODE_WITH_SERVER_H_
#define SYNOD_TESTS_UNIT_API_SUPPORT_NODE_WITH_SERVER_H_

#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <string>
#include <thread>
#include <utility>

#include "absl/strings/str_cat.h"
#include "grpcpp/client_context.h"
#include "grpcpp/create_channel.h"
#include "services/api/client_server.h"
#include "services/sharding/calls/attachment.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::api {

class NodeWithServer {
 public:
  explicit NodeWithServer(ClientServerOptions options = {}) {
    options.listen = {"127.0.0.1:0"};
    auto start_result = ClientServer::Start(std::move(options), &node, sharding::NewShardedCalls);
    EXPECT_TRUE(start_result.ok()) << start_result.status();
    server = *std::move(start_result);
    // The server performs a linearizable read at startup. Wait for that read to complete before the
    // test injects any failures.
    while (!server->ready()) std::this_thread::yield();
    channel = grpc::CreateChannel(address(), grpc::InsecureChannelCredentials());
  }

  std::string address() const { return absl::StrCat("127.0.0.1:", server->ports().at(0)); }

  TestNode node;
  std::unique_ptr<ClientServer> server;
  std::shared_ptr<grpc::Channel> channel;
};

// A client context with a deadline, so that a stuck call fails instead of hanging.
class Context : public grpc::ClientContext {
 public:
  explicit Context(absl::Duration timeout = absl::Seconds(20)) {
    set_deadline(std::chrono::system_clock::now() + absl::ToChronoMilliseconds(timeout));
  }
  std::string trailer(const char* key) const {
    const auto& trailers = GetServerTrailingMetadata();
    const auto it = trailers.find(key);
    return it == trailers.end() ? "" : std::string(it->second.data(), it->second.size());
  }
};

}  // namespace synod::api

#endif  // SYNOD_TESTS_UNIT_API_SUPPORT_NODE_WITH_SERVER_H_
