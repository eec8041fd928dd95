// Tests how the proxy forwards requests from HTTP/1.1 clients to the backends' JSON gateway.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using test::RawListener;
using test::RawPeer;
using test::RunUntil;
using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::StartsWith;

std::unique_ptr<RawPeer> ConnectAndPost(const TestProxy& proxy, const std::string& path) {
  auto client = RawPeer::Connect(proxy.port());
  client->parse_frames = false;
  client->WriteRaw("POST " + path +
                   " HTTP/1.1\r\nHost: a\r\nAuthorization: token\r\nConnection: keep-alive\r\n"
                   "Content-Length: 2\r\n\r\n{}");
  return client;
}

TEST(Http1ClientsTest, ForwardsToBackendOverHttp2) {
  RawListener listener;
  TestProxy proxy({listener.address()}, {}, kClusterMode);
  const auto client = ConnectAndPost(proxy, "/v3/kv/range");
  const auto backend = listener.Accept();
  ASSERT_NE(backend, nullptr);
  const auto run_until = [&](const std::function<bool()>& done) {
    return RunUntil({client.get(), backend.get()}, done);
  };
  ASSERT_TRUE(run_until([&] { return backend->stream(1).ended; }));
  EXPECT_EQ(backend->stream(1).data, "{}");
  const test::Headers expected_headers = {
      {":method", "POST"},
      {":scheme", "http"},
      {":path", "/v3/kv/range"},
      {":authority", "a"},
      {"authorization", "token"},
      {"content-length", "2"},
      {"synod-client", backend->stream(1).Header("synod-client")}};
  EXPECT_EQ(backend->stream(1).headers, expected_headers);

  backend->Respond(1, {{":status", "200"}, {"content-type", "application/json"}}, /*end=*/false);
  backend->Send(1, "{\"a\":", /*end=*/false);
  ASSERT_TRUE(run_until([&] { return client->raw_input().ends_with("{\"a\":\r\n"); }));
  backend->Send(1, "1}", /*end=*/false);
  backend->SendTrailers(1, {{"grpc-status", "0"}});
  ASSERT_TRUE(run_until([&] { return client->raw_input().ends_with("0\r\n\r\n"); }));
  EXPECT_EQ(
      client->raw_input(),
      "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n"
      "5\r\n{\"a\":\r\n2\r\n1}\r\n0\r\n\r\n");
  EXPECT_FALSE(client->closed());
}

TEST(Http1ClientsTest, RetriesReadWhenNodeIsUnavailable) {
  RawListener listeners[2];
  TestProxy proxy({listeners[0].address(), listeners[1].address()}, {}, kClusterMode);
  const auto client = ConnectAndPost(proxy, "/v3/kv/range");
  std::unique_ptr<RawPeer> first_backend = listeners[0].Accept({}, absl::Milliseconds(300));
  RawListener& other_listener = first_backend == nullptr ? listeners[0] : listeners[1];
  if (first_backend == nullptr) first_backend = listeners[1].Accept();
  ASSERT_NE(first_backend, nullptr);
  ASSERT_TRUE(RunUntil({first_backend.get()}, [&] { return first_backend->stream(1).ended; }));
  first_backend->Respond(1,
                         {{":status", "503"},
                          {"content-type", "application/json"},
                          {"grpc-status", "14"},
                          {"grpc-message", "etcdserver: server stopped"}},
                         /*end=*/false);
  first_backend->Send(1, "{}", /*end=*/true);
  first_backend->Step(0);
  const auto second_backend = other_listener.Accept();
  ASSERT_NE(second_backend, nullptr);
  ASSERT_TRUE(RunUntil({first_backend.get(), second_backend.get()},
                       [&] { return second_backend->stream(1).data == "{}"; }));
  second_backend->Respond(1, {{":status", "200"}}, /*end=*/true);
  ASSERT_TRUE(
      RunUntil({second_backend.get(), client.get()}, [&] { return !client->raw_input().empty(); }));
  EXPECT_THAT(client->raw_input(), StartsWith("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n"));
}

TEST(Http1ClientsTest, ClientDisconnectCancelsStream) {
  RawListener listener;
  TestProxy proxy({listener.address()}, {}, kClusterMode);
  const auto client = ConnectAndPost(proxy, "/v3/watch");
  const auto backend = listener.Accept();
  ASSERT_NE(backend, nullptr);
  ASSERT_TRUE(RunUntil({backend.get()}, [&] { return backend->stream(1).ended; }));
  client->Close();
  EXPECT_TRUE(RunUntil({backend.get()}, [&] { return backend->stream(1).reset_code.has_value(); }));
}

TEST(Http1ClientsTest, BackendFailureDuringResponseClosesClientConnection) {
  RawListener listener;
  TestProxy proxy({listener.address()}, {}, kClusterMode);
  const auto client = ConnectAndPost(proxy, "/v3/watch");
  const auto backend = listener.Accept();
  ASSERT_NE(backend, nullptr);
  ASSERT_TRUE(RunUntil({backend.get()}, [&] { return backend->stream(1).ended; }));
  backend->Respond(1, {{":status", "200"}}, /*end=*/false);
  backend->Send(1, "x", /*end=*/false);
  ASSERT_TRUE(RunUntil({client.get(), backend.get()},
                       [&] { return client->raw_input().ends_with("x\r\n"); }));
  backend->Close();
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_THAT(client->raw_input(), EndsWith("x\r\n"));  // There must be no terminating chunk.
}

TEST(Http1ClientsTest, RejectsMalformedRequestsWith4xx) {
  TestProxy proxy({}, {.max_header_bytes = 16 << 10}, kClusterMode);
  std::string many_header_fields;
  for (int i = 0; i < 1000; ++i) many_header_fields += "a: b\r\n";
  const std::pair<std::string, const char*> cases[] = {
      {many_header_fields, "HTTP/1.1 431 "},
      {"content-type: application/grpc\r\n", "HTTP/1.1 415 "}};
  for (const auto& [fields, status_line] : cases) {
    const auto client = RawPeer::Connect(proxy.port());
    client->parse_frames = false;
    client->WriteRaw("POST /v3/kv/put HTTP/1.1\r\n" + fields + "\r\n");
    ASSERT_TRUE(RunUntil({client.get()}, [&] { return !client->raw_input().empty(); }));
    EXPECT_THAT(client->raw_input(), StartsWith(status_line));
  }
}

TEST(HttpClientsTest, OversizedHeadersErrorMatchesClientProtocol) {
  TestProxy proxy({}, {.max_header_bytes = 16 << 10}, kClusterMode);
  const auto client = RawPeer::Connect(proxy.port());
  for (const auto& [content_type, status] :
       {std::pair("application/json", "431"), std::pair("application/grpc", "200")}) {
    const int32_t id = client->Request({{":method", "POST"},
                                        {":scheme", "http"},
                                        {":path", "/a.B/C"},
                                        {":authority", "a"},
                                        {"cookie", std::string(20'000, 'c')},
                                        {"content-type", content_type}});
    ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
    EXPECT_EQ(client->stream(id).Header(":status"), status);
  }
}

TEST(Http1ClientsTest, ReturnsProxyErrorsAsJson) {
  TestProxy proxy({}, {}, kClusterMode);
  const auto client = ConnectAndPost(proxy, "/v3/kv/put");
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->raw_input().ends_with("}"); }));
  EXPECT_THAT(client->raw_input(), StartsWith("HTTP/1.1 503 Service Unavailable\r\n"));
  EXPECT_THAT(client->raw_input(), HasSubstr("{\"error\":\"synod-balancer: "));
  EXPECT_THAT(client->raw_input(), HasSubstr("\"code\":14,"));
}

}  // namespace
}  // namespace synod::balancer
