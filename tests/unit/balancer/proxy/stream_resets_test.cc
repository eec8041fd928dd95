// Tests the proxy's limits on the HTTP/2 stream resets that it receives from clients and sends to
// backends.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "tests/support/http2/frame_bytes.h"
#include "tests/support/manual_clock.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using test::RawListener;
using test::RawPeer;
using test::RunUntil;
using test::SyncWithServer;
using ::testing::HasSubstr;

// gRPC-Go puts the ID of its own last stream in the GOAWAY that it sends when it disconnects.
TEST(StreamResetsTest, GoawayWithClientStreamIdIsNotAbuse) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->has_received_settings(); }));
  client->WriteRaw(test::Frame(NGHTTP2_GOAWAY, 0, 0, std::string("\0\0\0\1\0\0\0\0", 8)));
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_EQ(proxy->counters().connections.closed_for_abuse_total, 0u);
}

TEST(StreamResetsTest, ClosesIdleConnectionAfterClientGoaway) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->has_received_settings(); }));
  client->WriteRaw(test::Frame(NGHTTP2_GOAWAY, 0, 0, std::string(8, '\0')));
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
}

TEST(StreamResetsTest, RapidResetClosesConnection) {
  const testing::ManualClock clock;  // Every reset is immediate, however slow the machine is.
  std::string log_output;            // Owned by the logger's thread until the logger is destroyed.
  auto log = std::make_unique<Logger>(LogOptions(), &clock, [&log_output](absl::string_view line) {
    log_output.append(line.data(), line.size());
  });
  RawListener silent_listener;
  TestProxy proxy({silent_listener.address()}, {.log = log.get()}, kGenericMode, &clock);
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->has_received_settings(); }));
  for (int i = 0; i < 100'000 && client->goaway_count() == 0 && !client->closed(); ++i) {
    const int32_t id = client->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
    client->Step(0);  // Flush first. Resetting an unsent stream would just discard it locally.
    client->Reset(id, NGHTTP2_CANCEL);
  }
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->goaway_count() > 0; }));
  EXPECT_EQ(client->goaway_code(), NGHTTP2_ENHANCE_YOUR_CALM);
  EXPECT_THAT(client->goaway_debug_data(), HasSubstr("reset"));
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_EQ(client->goaway_count(), 1) << "a second GOAWAY would hide the reason in the first one";
  SyncWithProxy(proxy);
  EXPECT_EQ(proxy->counters().calls.open, 0u);
  EXPECT_EQ(proxy->counters().connections.closed_for_abuse_total, 1u);
  proxy.Stop();
  log.reset();
  EXPECT_THAT(log_output, HasSubstr("closed client connection"));
  EXPECT_THAT(log_output, HasSubstr("127.0.0.1:"));
}

// Each client stays below its own reset limit, but the combined rate would make a node close the
// shared backend connection.
TEST(StreamResetsTest, ResetsFromManyClientsDoNotExceedBackendLimit) {
  const testing::ManualClock clock;  // Every reset is immediate, however slow the machine is.
  RawListener listener;
  TestProxy proxy({listener.address()}, {}, kGenericMode, &clock);
  auto unrelated_client = RawPeer::Connect(proxy.port());
  const int32_t unrelated_stream_id =
      unrelated_client->Request(GrpcRequest("/a.B/C"), "unrelated call");
  unrelated_client->Step(0);
  auto backend = listener.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000}}});
  ASSERT_TRUE(RunUntil({backend.get()}, [&] { return backend->stream(1).ended; }));
  // Keep starting calls and resetting them until no more of them reach the backend.
  for (size_t previous_stream_count = 0; previous_stream_count < backend->streams().size();) {
    previous_stream_count = backend->streams().size();
    ASSERT_LT(previous_stream_count, 6000u)
        << "the connection keeps accepting calls that are reset immediately";
    auto client = RawPeer::Connect(proxy.port());
    std::vector<int32_t> stream_ids;
    for (int i = 0; i < 200; ++i) stream_ids.push_back(client->Request(GrpcRequest("/a.B/C"), "x"));
    ASSERT_TRUE(SyncWithServer(*client));
    for (const int32_t id : stream_ids) client->Reset(id, NGHTTP2_CANCEL);
    ASSERT_TRUE(SyncWithServer(*client) && SyncWithServer(*backend));
  }
  RespondToAll(*backend, "still there");
  ASSERT_TRUE(RunUntil({unrelated_client.get(), backend.get()},
                       [&] { return unrelated_client->stream(unrelated_stream_id).ended; }));
  EXPECT_EQ(unrelated_client->stream(unrelated_stream_id).data, "still there");
}

TEST(StreamResetsTest, LimitsResetsQueuedForStalledBackend) {
  RawListener listener;
  TestProxy proxy({listener.address()});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C"), "x");
  client->Step(0);
  auto stalled_backend =
      listener.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000}}});
  ASSERT_TRUE(RunUntil({stalled_backend.get()}, [&] { return stalled_backend->stream(1).ended; }));
  const auto large_headers = GrpcRequest("/a.B/C", {{"fills-the-socket", std::string(7000, '~')}});
  for (uint64_t calls = 1; calls < 9000;) {
    std::vector<int32_t> stream_ids;
    for (; stream_ids.size() < 100; ++calls)
      stream_ids.push_back(client->Request(large_headers, "x"));
    ASSERT_TRUE(RunUntil({client.get()}, [&] { return proxy->counters().calls.total == calls; }));
    proxy.Advance(absl::Milliseconds(50));  // Avoid triggering rapid-reset detection.
    ASSERT_TRUE(SyncWithServer(*client));
    for (const int32_t id : stream_ids) client->Reset(id, NGHTTP2_CANCEL);
  }
  EXPECT_NE(listener.Accept(), nullptr) << "the proxy must replace the stalled connection";
}

// Simulates 2,000 calls per second with 50 ms deadlines while the backend is paused.
TEST(StreamResetsTest, AllowsResetsAfterShortDeadlines) {
  RawListener listener;
  TestProxy proxy({listener.address()});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C"), "unrelated call");
  client->Step(0);
  auto paused_backend =
      listener.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000}}});
  const std::vector<RawPeer*> peers = {client.get(), paused_backend.get()};
  for (int round = 0; round < 200; ++round) {
    std::vector<int32_t> stream_ids;
    for (int i = 0; i < 100; ++i) {
      stream_ids.push_back(client->Request(GrpcRequest("/a.B/C", {{"grpc-timeout", "50m"}}), "x"));
    }
    ASSERT_TRUE(RunUntil(peers, [&] { return proxy->counters().calls.open == 101; })) << round;
    proxy.Advance(absl::Milliseconds(50));
    ASSERT_TRUE(SyncWithServer(*client));
    for (const int32_t id : stream_ids) client->Reset(id, NGHTTP2_CANCEL);
    ASSERT_TRUE(RunUntil(peers, [&] { return proxy->counters().calls.open == 1; })) << round;
  }
  EXPECT_EQ(client->goaway_count(), 0);
  EXPECT_FALSE(client->stream(1).closed);
  EXPECT_GE(proxy.stats(listener.address()).consecutive_failures.load(), 5u)
      << "the timeouts must reach the ejection threshold";  // Failures that eject a backend.
}

// When the proxy resumes after a pause, it reads many calls and their cancellations all at once.
// The proxy must not mistake this burst for a rapid reset attack.
TEST(StreamResetsTest, AllowsBurstOfCancellationsAfterPause) {
  RawListener silent_listener;
  TestProxy proxy({silent_listener.address()});
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->has_received_settings(); }));
  for (int i = 0; i < 5000; ++i) {
    const int32_t id = client->Request(GrpcRequest("/a.B/C"), "x");
    client->Step(0);
    client->Reset(id, NGHTTP2_CANCEL);
  }
  ASSERT_TRUE(SyncWithServer(*client));
  EXPECT_EQ(client->goaway_count(), 0);
}

// During an outage, many calls reach their deadlines and are canceled at the same time.
TEST(StreamResetsTest, AllowsCancelingManyOlderCallsAtOnce) {
  RawListener silent_listener;
  TestProxy proxy({silent_listener.address()}, {.max_streams_per_client_connection = 2000});
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->has_received_settings(); }));
  for (int i = 0; i < 1500; ++i) client->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return proxy->counters().calls.open == 1500; }));
  proxy.Advance(absl::Milliseconds(150));
  ASSERT_TRUE(SyncWithServer(*client));
  for (int32_t id = 1; id < 3000; id += 2) client->Reset(id, NGHTTP2_CANCEL);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return proxy->counters().calls.open == 0; }));
  ASSERT_TRUE(SyncWithServer(*client));
  EXPECT_EQ(client->goaway_count(), 0);
}

}  // namespace
}  // namespace synod::balancer
