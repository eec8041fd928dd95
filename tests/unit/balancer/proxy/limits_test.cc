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

// Sets up a client that never reads its responses. Each response fills a flow control window.
class UnreadResponsesTest : public ::testing::Test {
 protected:
  void SendResponses(int calls, const std::string& path = "/a.B/C", size_t bytes = 128 << 10) {
    client_ = RawPeer::Connect(proxy_.port(), {.auto_window_update = false});
    for (int i = 0; i < calls; ++i) client_->Request(GrpcRequest(path));
    client_->Step(0);
    backend_ = listener_.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000}}});
    ASSERT_NE(backend_, nullptr);
    last_stream_id_ = 2 * calls - 1;
    ASSERT_TRUE(Run([&] { return backend_->stream(last_stream_id_).ended; }));
    for (int32_t id = 1; id <= last_stream_id_; id += 2) {
      backend_->Respond(id, GrpcResponse(), /*end=*/false);
      backend_->Send(id, std::string(bytes, 'a'), /*end=*/true);
    }
    // Wait until the proxy's buffers are full. The client accepts only one window's worth of data
    // on the whole connection. The proxy buffers one window's worth per call.
    ASSERT_TRUE(Run([&] { return backend_->bytes_unsent(last_stream_id_) <= bytes - (64 << 10); }));
    SyncWithProxy(proxy_);
  }

  void AdvanceTime(absl::Duration duration) {
    proxy_.Advance(duration);
    SyncWithProxy(proxy_);
    client_->Step(0);
  }

  bool Run(const std::function<bool()>& done) {
    return RunUntil({client_.get(), backend_.get()}, done);
  }

  RawListener listener_;
  TestProxy proxy_{{listener_.address()}};
  std::unique_ptr<RawPeer> client_;
  std::unique_ptr<RawPeer> backend_;
  int32_t last_stream_id_ = 0;
};

TEST_F(UnreadResponsesTest, ResetsStreamsAfterStallTimeout) {
  SendResponses(2);
  AdvanceTime(absl::Seconds(15));
  EXPECT_EQ(proxy_->counters().calls.open, 2u);
  AdvanceTime(absl::Seconds(20));
  ASSERT_TRUE(Run([&] { return client_->stream(last_stream_id_).reset_code.has_value(); }));
  EXPECT_EQ(client_->stream(last_stream_id_).reset_code, NGHTTP2_ENHANCE_YOUR_CALM);
  ASSERT_TRUE(Run([&] { return proxy_->counters().calls.open == 0; }));
}

// The parameter is the size of the snapshot. The node can send all of the smaller one, because it
// fits into the flow-control windows of the client and the proxy.
class PausedSnapshotReaderTest : public UnreadResponsesTest,
                                 public ::testing::WithParamInterface<size_t> {};

TEST_P(PausedSnapshotReaderTest, ReceivesWholeSnapshotAfterLongPause) {
  proxy_.SetBackends({listener_.address()}, kClusterMode);
  SyncWithProxy(proxy_);
  SendResponses(1, "/etcdserverpb.Maintenance/Snapshot", GetParam());
  ASSERT_TRUE(Run([&] { return GetParam() > (128 << 10) || backend_->stream(1).closed; }));
  for (int i = 0; i < 70; ++i) {
    AdvanceTime(absl::Seconds(1));
    ASSERT_TRUE(test::SyncWithServer(*backend_));  // Responds to the proxy's pings.
  }
  size_t consumed_bytes = 0;
  const test::RawStream& snapshot = client_->stream(1);
  ASSERT_TRUE(Run([&] {
    client_->Consume(1, snapshot.data.size() - consumed_bytes);
    consumed_bytes = snapshot.data.size();
    return snapshot.ended || snapshot.reset_code.has_value();
  }));
  EXPECT_FALSE(snapshot.reset_code.has_value());
  EXPECT_EQ(snapshot.data.size(), GetParam());
}

INSTANTIATE_TEST_SUITE_P(Bytes, PausedSnapshotReaderTest,
                         ::testing::Values(size_t{96} << 10, size_t{1} << 20));

// The proxy resets stalled streams sooner when it is buffering a lot of unread data. Otherwise, a
// few stalled clients could force the proxy to buffer hundreds of megabytes.
TEST_F(UnreadResponsesTest, ResetsStreamsSoonerUnderMemoryPressure) {
  SendResponses(600);
  AdvanceTime(absl::Seconds(11));
  EXPECT_TRUE(Run([&] { return proxy_->counters().calls.open <= 512; }));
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
