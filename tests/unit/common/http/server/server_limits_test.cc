// Tests how the HTTP server divides its connection limit and its buffer memory among clients. A
// control listener (the default ListenerRole) serves the peer port, the metrics port or the admin
// port. A client listener serves the client port. An exchange is one request and its response.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/http/server/server.h"
#include "tests/support/http2/raw_peer.h"

namespace synod {
namespace {

class ServerLimitsTest : public ::testing::Test {
 protected:
  void Start(HttpServerOptions options) {
    const auto handler = [](const HttpQuery&) {
      return HttpResponse{.body = std::string(20'000, 'p')};
    };
    options.endpoints =
        std::make_shared<HttpEndpoints>(std::map<std::string, HttpHandler>{{"/", handler}}, "test");
    options.listen = {"127.0.0.1:0"};
    server_ = HttpServer::Start(std::move(options), &clock_).value();
  }

  std::unique_ptr<test::RawPeer> Connect(test::RawOptions options = {}) {
    return test::RawPeer::Connect(server_->ports().front(), std::move(options));
  }

  // Sends a GET request. Returns the HTTP status of the response, or an empty string if the server
  // closed the stream or the connection without responding.
  static std::string Get(test::RawPeer& client, const test::Headers& extra_headers = {}) {
    test::Headers headers = {
        {":method", "GET"}, {":scheme", "http"}, {":path", "/"}, {":authority", "a"}};
    headers.insert(headers.end(), extra_headers.begin(), extra_headers.end());
    const test::RawStream& stream = client.stream(client.Request(headers));
    EXPECT_TRUE(test::RunUntil(
        {&client}, [&] { return stream.has_headers || stream.closed || client.closed(); }));
    return stream.Header(":status");
  }

  // Returns options for a client whose flow control window is zero, so the server has to buffer
  // every response body. `host_octet` is the last octet of the client's source address.
  static test::RawOptions ZeroWindowOptions(uint8_t host_octet = 1) {
    return {.settings = {{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, 0}},
            .source_host_octet = host_octet};
  }

  const SystemClock clock_;
  std::unique_ptr<HttpServer> server_;
};

TEST_F(ServerLimitsTest, FullControlListenerEvictsLeastRecentlyUsedConnection) {
  Start({.max_connections = 2});
  const auto first = Connect(ZeroWindowOptions());
  ASSERT_EQ(Get(*first), "200");
  const auto second = Connect();
  ASSERT_EQ(Get(*second), "200");
  EXPECT_EQ(Get(*Connect()), "200");
  EXPECT_TRUE(test::RunUntil({first.get()}, [&] { return first->closed(); }));
  EXPECT_EQ(Get(*second), "200");
}

TEST_F(ServerLimitsTest, ConnectionFloodDoesNotEvictClientOnAnotherHost) {
  Start({.max_connections = 3});
  const auto other_host_client = Connect({.source_host_octet = 2});
  ASSERT_EQ(Get(*other_host_client), "200");
  std::vector<std::unique_ptr<test::RawPeer>> flooding_clients;
  for (int i = 0; i < 5; ++i) ASSERT_EQ(Get(*flooding_clients.emplace_back(Connect())), "200");
  EXPECT_EQ(Get(*other_host_client), "200");
}

TEST_F(ServerLimitsTest, FullClientListenerEvictsOnlyNonHttp2Connections) {
  Start({.role = ListenerRole::kClients, .max_connections = 2});
  const auto first = Connect();
  ASSERT_EQ(Get(*first), "200");
  const auto silent_client = Connect();
  const auto second = Connect();
  EXPECT_EQ(Get(*second), "200");
  EXPECT_EQ(Get(*Connect()), "");
  EXPECT_EQ(Get(*first), "200");
}

TEST_F(ServerLimitsTest, LimitsPerClientMemoryForUnreadResponsesAndLargeHeaders) {
  Start({.exchange_memory_bytes = 200'000});
  const auto greedy_client = Connect(ZeroWindowOptions());
  std::vector<std::string> statuses;
  for (int i = 0; i < 50; ++i)
    statuses.push_back(Get(*greedy_client, {{"x", std::string(3'000, 'x')}}));
  EXPECT_LT(std::count(statuses.begin(), statuses.end(), "200"), 10);
  EXPECT_EQ(statuses.back(), "");
  EXPECT_EQ(Get(*Connect()), "200");
}

TEST_F(ServerLimitsTest, OneHostCannotExhaustExchangeMemory) {
  Start({.exchange_memory_bytes = 2'000'000});
  std::vector<std::unique_ptr<test::RawPeer>> greedy_clients;
  for (int i = 0; i < 40; ++i) {
    greedy_clients.push_back(Connect(ZeroWindowOptions()));
    while (Get(*greedy_clients.back()) == "200") continue;
  }
  const auto other_host_client = Connect(ZeroWindowOptions(/*host_octet=*/2));
  for (int i = 0; i < 5; ++i) EXPECT_EQ(Get(*other_host_client), "200") << i;
}

}  // namespace
}  // namespace synod
