// Tests the timeouts and limits that the proxy enforces on clients. See stream_resets_test.cc for
// the limits on stream resets.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/etcd/methods.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using test::RawListener;
using test::RawPeer;
using test::RunUntil;
using test::SyncWithServer;
using ::testing::HasSubstr;
using ::testing::StartsWith;

const absl::Duration kLongerThanHeaderTimeout = ProxyOptions().header_timeout + absl::Seconds(1);

TEST(LimitsTest, PingFloodClosesConnection) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->has_received_settings(); }));
  for (int i = 0; i < 20'000 && client->goaway_count() == 0 && !client->closed(); ++i) {
    client->SendPing();
    if (i % 100 == 0) client->Step(0);
  }
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->goaway_count() > 0; }));
  EXPECT_EQ(client->goaway_code(), NGHTTP2_ENHANCE_YOUR_CALM);
  EXPECT_THAT(client->goaway_debug_data(), HasSubstr("PING"));
}

TEST(LimitsTest, AcksKeepalivePingsOnIdleConnection) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  for (int i = 1; i <= 100; ++i) {
    client->SendPing();
    ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->ping_ack_count() == i; }));
  }
  EXPECT_EQ(client->goaway_count(), 0);
}

TEST(LimitsTest, IncompletePrefaceTimesOut) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  client->parse_frames = false;
  client->WriteRaw("PRI * HTTP/2.0\r\n\r\nS");
  SyncWithProxy(proxy);
  proxy.Advance(kLongerThanHeaderTimeout);
  SyncWithProxy(proxy);
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  const auto probe = SyncWithProxy(proxy);  // Opens a connection to the proxy and returns it.
  EXPECT_EQ(proxy->counters().connections.open, 1u) << "only the probe connection must remain open";
}

TEST(LimitsTest, IncompleteHeadersTimeOut) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(SyncWithServer(*client));
  // Send a HEADERS frame on stream 1. The frame has one indexed field and lacks the END_HEADERS
  // flag. The required CONTINUATION frame is never sent.
  client->WriteRaw(absl::string_view("\x00\x00\x01\x01\x00\x00\x00\x00\x01\x83", 10));
  SyncWithProxy(proxy);
  proxy.Advance(kLongerThanHeaderTimeout);
  SyncWithProxy(proxy);
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
}

TEST(LimitsTest, MalformedRequestResetsOnlyItsStream) {
  RawListener silent_listener;
  TestProxy proxy({silent_listener.address()});
  auto client = RawPeer::Connect(proxy.port());
  std::vector<int32_t> ids;
  ids.push_back(client->Request({{":method", "GET"}}));  // Missing :scheme and :path.
  ids.push_back(client->Request(GrpcRequest("/a.B/C", {{"x", "a\nb"}}), "body"));
  ids.push_back(client->Request(GrpcRequest("/a.B/C", {{"content-length", "3"}})));
  ids.push_back(client->Request(GrpcRequest("/a.B/C", {{"content-length", "3"}}), "body"));
  ids.push_back(client->Request(GrpcRequest("/a.B/C", {{"content-length", "5"}}), "body"));
  ids.push_back(client->Request(GrpcRequest("/a.B/C", {{"content-length", "5"}}), "body", false));
  client->SendTrailers(ids.back(), {{"x", "a"}});
  ids.push_back(client->Request(GrpcRequest("/a.B/C"), "", false));
  client->Step(0);
  client->SendInterimResponse(ids.back(), {{"x", "trailers without END_STREAM"}});
  for (const int32_t id : ids) {
    ASSERT_TRUE(
        RunUntil({client.get()}, [&] { return client->stream(id).reset_code.has_value(); }));
    EXPECT_EQ(client->stream(id).reset_code, NGHTTP2_PROTOCOL_ERROR) << id;
  }
  const int32_t valid_stream_id =
      client->Request(GrpcRequest("/a.B/C", {{"content-length", "4"}}), "body");
  ASSERT_TRUE(SyncWithServer(*client));
  EXPECT_FALSE(client->stream(valid_stream_id).closed);
  EXPECT_EQ(proxy->counters().calls.open, 1u) << "only the valid request must remain open";
  proxy.Advance(kLongerThanHeaderTimeout);
  EXPECT_TRUE(SyncWithServer(*client));
}

TEST(LimitsTest, HeaderTimeoutDoesNotCloseIdleConnection) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(SyncWithServer(*client));
  for (int i = 0; i < 3; ++i) {
    proxy.Advance(kLongerThanHeaderTimeout);
    EXPECT_TRUE(SyncWithServer(*client));
  }
}

TEST(LimitsTest, Http1NotFoundResponseMentionsGrpc) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  client->parse_frames = false;
  client->WriteRaw("GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n");
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  // The response must start with the status line. Otherwise, curl fails with "Received HTTP/0.9".
  EXPECT_THAT(client->raw_input(), StartsWith("HTTP/1.1 404"));
  EXPECT_THAT(client->raw_input(), HasSubstr("gRPC"));
}

TEST(LimitsTest, RejectsConnectionsOverLimit) {
  TestProxy proxy(kUnusedBackends, {.max_client_connections = 2});
  auto first_client = RawPeer::Connect(proxy.port());
  auto second_client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(SyncWithServer(*first_client) && SyncWithServer(*second_client));
  ASSERT_EQ(proxy->counters().connections.open, 2u);
  auto third_client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({third_client.get()}, [&] { return third_client->goaway_count() == 1; }));
  EXPECT_EQ(third_client->goaway_code(), NGHTTP2_ENHANCE_YOUR_CALM);
  EXPECT_THAT(third_client->goaway_debug_data(), HasSubstr("(limit 2,"));
  EXPECT_EQ(proxy->counters().connections.rejected_total, 1u);
  auto http1_client = RawPeer::Connect(proxy.port());
  http1_client->parse_frames = false;
  http1_client->WriteRaw("GET /health HTTP/1.1\r\nHost: a\r\n\r\n");
  ASSERT_TRUE(RunUntil({http1_client.get()}, [&] { return http1_client->closed(); }));
  EXPECT_THAT(http1_client->raw_input(), ::testing::StartsWith("HTTP/1.0 503 "));
  EXPECT_THAT(http1_client->raw_input(), HasSubstr("(limit 2,"));
  first_client->Close();
  ASSERT_TRUE(SyncWithServer(*second_client));
  ASSERT_EQ(proxy->counters().connections.open, 1u);
  auto fourth_client = RawPeer::Connect(proxy.port());
  fourth_client->SendPing();
  EXPECT_TRUE(
      RunUntil({fourth_client.get()}, [&] { return fourth_client->ping_ack_count() == 1; }));
}

TEST(LimitsTest, ReservesTenPercentOfConnectionsForOtherHosts) {
  TestProxy proxy(kUnusedBackends, {.max_client_connections = 10});
  std::vector<std::unique_ptr<RawPeer>> clients;
  const auto try_connect = [&](uint8_t host_octet) {
    RawPeer* client =
        clients.emplace_back(RawPeer::Connect(proxy.port(), {.source_host_octet = host_octet}))
            .get();
    client->SendPing();
    EXPECT_TRUE(
        RunUntil({client}, [&] { return client->ping_ack_count() + client->goaway_count() > 0; }));
    return client->goaway_count() == 0;
  };
  for (int i = 0; i < 9; ++i) ASSERT_TRUE(try_connect(1)) << i;
  EXPECT_FALSE(try_connect(1));
  EXPECT_TRUE(try_connect(2));
  EXPECT_FALSE(try_connect(3));
}

TEST(ReservedMethodsTest, DoesNotForwardOpenSession) {
  const etcd::MethodInfo& method = etcd::GetMethodInfo(etcd::Method::kOpenSession);
  EXPECT_TRUE(method.gateway_path.empty());
  TestProxy proxy(kUnusedBackends, {}, kClusterMode);
  const auto client = RawPeer::Connect(proxy.port());
  const test::RawStream& call =
      client->stream(client->Request(GrpcRequest(std::string(method.path)), std::string(5, '\0')));
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return call.ended; }));
  EXPECT_EQ(call.Header("grpc-status"), "12");
  EXPECT_THAT(call.Header("synod-outcome"), StartsWith("not-executed"));
}

}  // namespace
}  // namespace synod::balancer
