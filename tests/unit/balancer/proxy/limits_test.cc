// Tests the limits that the proxy enforces on clients, as well as startup, connection timeouts, and
// draining.
//
// All limits are tested in this one file so that they are easy to find.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using test::RawListener;
using test::RawPeer;
using test::RunUntil;
using test::SyncWithServer;
using ::testing::HasSubstr;
using ::testing::StartsWith;

// Placeholder for tests whose calls never reach a backend.
const std::vector<std::string> kUnusedBackends = {"127.0.0.1:1"};

const absl::Duration kBeyondHeaderTimeout = ProxyOptions().header_timeout + absl::Seconds(1);

TEST(LimitsTest, RapidResetClosesConnection) {
  const SystemClock clock;
  std::string log_output;  // Owned by the logger's thread until the logger is destroyed.
  auto log = std::make_unique<Logger>(LogOptions(), &clock, [&log_output](absl::string_view line) {
    log_output.append(line.data(), line.size());
  });
  RawListener silent;
  TestProxy proxy({silent.address()}, {.log = log.get()});
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->settings_seen(); }));
  for (int i = 0; i < 100'000 && client->goaways() == 0 && !client->closed(); ++i) {
    const int32_t id = client->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
    client->Step(0);  // Flush first. Resetting an unsent stream would just discard it locally.
    client->Reset(id, NGHTTP2_CANCEL);
  }
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->goaways() > 0; }));
  EXPECT_EQ(client->goaway_code(), NGHTTP2_ENHANCE_YOUR_CALM);
  EXPECT_THAT(client->goaway_text(), HasSubstr("reset"));
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_EQ(client->goaways(), 1) << "a second GOAWAY would hide the reason";
  Settle(proxy);
  EXPECT_EQ(proxy->counters().calls.open, 0u);
  EXPECT_EQ(proxy->counters().connections.closed_for_abuse_total, 1u);
  proxy.Stop();
  log.reset();
  EXPECT_THAT(log_output, HasSubstr("closed client connection"));
  EXPECT_THAT(log_output, HasSubstr("127.0.0.1:"));
}

// Each client stays below its own reset limit, but the combined rate would make a node close the
// shared backend connection.
TEST(LimitsTest, ResetsFromManyClientsDoNotExceedBackendLimit) {
  RawListener listener;
  TestProxy proxy({listener.address()});
  auto bystander = RawPeer::Connect(proxy.port());
  const int32_t watch = bystander->Request(GrpcRequest("/a.B/C"), "unrelated call");
  bystander->Step(0);
  auto backend = listener.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000}}});
  ASSERT_TRUE(RunUntil({backend.get()}, [&] { return backend->stream(1).ended; }));
  // The reset budget refills over time, so more calls get through on a slow machine.
  for (size_t before = 0; before < backend->streams().size();) {
    before = backend->streams().size();
    ASSERT_LT(before, 30'000u) << "the connection keeps accepting calls that are reset immediately";
    auto client = RawPeer::Connect(proxy.port());
    std::vector<int32_t> ids;
    for (int i = 0; i < 200; ++i) ids.push_back(client->Request(GrpcRequest("/a.B/C"), "x"));
    ASSERT_TRUE(SyncWithServer(*client));
    for (const int32_t id : ids) client->Reset(id, NGHTTP2_CANCEL);
    ASSERT_TRUE(SyncWithServer(*client) && SyncWithServer(*backend));
  }
  RespondToAll(*backend, "still there");
  ASSERT_TRUE(
      RunUntil({bystander.get(), backend.get()}, [&] { return bystander->stream(watch).ended; }));
  EXPECT_EQ(bystander->stream(watch).data, "still there");
}

TEST(LimitsTest, BoundsQueuedResetsForStalledBackend) {
  RawListener listener;
  TestProxy proxy({listener.address()});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C"), "x");
  client->Step(0);
  auto stalled = listener.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000}}});
  ASSERT_TRUE(RunUntil({stalled.get()}, [&] { return stalled->stream(1).ended; }));
  const auto large = GrpcRequest("/a.B/C", {{"fills-the-socket", std::string(7000, '~')}});
  for (uint64_t calls = 1; calls < 9000;) {
    std::vector<int32_t> ids;
    for (; ids.size() < 100; ++calls) ids.push_back(client->Request(large, "x"));
    ASSERT_TRUE(RunUntil({client.get()}, [&] { return proxy->counters().calls.total == calls; }));
    proxy.Advance(absl::Milliseconds(50));  // Keep the resets from counting as early.
    ASSERT_TRUE(SyncWithServer(*client));
    for (const int32_t id : ids) client->Reset(id, NGHTTP2_CANCEL);
  }
  EXPECT_NE(listener.Accept(), nullptr) << "the first connection is still in use";
}

// Simulates 2,000 calls per second with 50 ms deadlines while the backend is paused.
TEST(LimitsTest, AllowsResetsAfterShortDeadlines) {
  RawListener listener;
  TestProxy proxy({listener.address()});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C"), "unrelated call");
  client->Step(0);
  auto paused = listener.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000}}});
  const std::vector<RawPeer*> both = {client.get(), paused.get()};
  for (int round = 0; round < 200; ++round) {
    std::vector<int32_t> ids;
    for (int i = 0; i < 100; ++i) {
      ids.push_back(client->Request(GrpcRequest("/a.B/C", {{"grpc-timeout", "50m"}}), "x"));
    }
    ASSERT_TRUE(RunUntil(both, [&] { return proxy->counters().calls.open == 101; })) << round;
    proxy.Advance(absl::Milliseconds(50));
    ASSERT_TRUE(SyncWithServer(*client));
    for (const int32_t id : ids) client->Reset(id, NGHTTP2_CANCEL);
    ASSERT_TRUE(RunUntil(both, [&] { return proxy->counters().calls.open == 1; })) << round;
  }
  EXPECT_EQ(client->goaways(), 0);
  EXPECT_FALSE(client->stream(1).closed);
  EXPECT_GE(proxy.stats(listener.address()).consecutive_failures.load(), 5u)
      << "enough for ejection";
}

// A server that resumes after a pause receives calls and their cancellations at the same time.
TEST(LimitsTest, AllowsBurstOfCancelsAfterPause) {
  RawListener silent;
  TestProxy proxy({silent.address()});
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->settings_seen(); }));
  for (int i = 0; i < 5000; ++i) {
    const int32_t id = client->Request(GrpcRequest("/a.B/C"), "x");
    client->Step(0);
    client->Reset(id, NGHTTP2_CANCEL);
  }
  ASSERT_TRUE(SyncWithServer(*client));
  EXPECT_EQ(client->goaways(), 0);
}

// During an outage, many calls reach their deadlines and are cancelled at the same time.
TEST(LimitsTest, AllowsMassCancelOfOlderCalls) {
  RawListener silent;
  TestProxy proxy({silent.address()}, {.max_streams_per_client_connection = 2000});
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->settings_seen(); }));
  for (int i = 0; i < 1500; ++i) client->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return proxy->counters().calls.open == 1500; }));
  proxy.Advance(absl::Milliseconds(150));
  ASSERT_TRUE(SyncWithServer(*client));
  for (int32_t id = 1; id < 3000; id += 2) client->Reset(id, NGHTTP2_CANCEL);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return proxy->counters().calls.open == 0; }));
  ASSERT_TRUE(SyncWithServer(*client));
  EXPECT_EQ(client->goaways(), 0);
}

TEST(LimitsTest, PingFloodClosesConnection) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->settings_seen(); }));
  for (int i = 0; i < 20'000 && client->goaways() == 0 && !client->closed(); ++i) {
    client->Ping();
    if (i % 100 == 0) client->Step(0);
  }
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->goaways() > 0; }));
  EXPECT_EQ(client->goaway_code(), NGHTTP2_ENHANCE_YOUR_CALM);
  EXPECT_THAT(client->goaway_text(), HasSubstr("PING"));
}

TEST(LimitsTest, AcksKeepalivePingsWithoutCalls) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  for (int i = 1; i <= 100; ++i) {
    client->Ping();
    ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->ping_acks() == i; }));
  }
  EXPECT_EQ(client->goaways(), 0);
}

TEST(LimitsTest, IncompletePrefaceTimesOut) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  client->parse = false;
  client->WriteRaw("PRI * HTTP/2.0\r\n\r\nS");
  Settle(proxy);
  proxy.Advance(kBeyondHeaderTimeout);
  Settle(proxy);
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  const auto probe = Settle(proxy);
  EXPECT_EQ(proxy->counters().connections.open, 1u) << "only the probe connection";
}

TEST(LimitsTest, IncompleteHeadersTimeOut) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(SyncWithServer(*client));
  // Send HEADERS on stream 1 with one indexed field and without END_HEADERS. No CONTINUATION
  // follows.
  client->WriteRaw(absl::string_view("\x00\x00\x01\x01\x00\x00\x00\x00\x01\x83", 10));
  Settle(proxy);
  proxy.Advance(kBeyondHeaderTimeout);
  Settle(proxy);
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
}

TEST(LimitsTest, MalformedRequestResetsOnlyItsStream) {
  RawListener silent;
  TestProxy proxy({silent.address()});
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
  client->Interim(ids.back(), {{"x", "trailers without END_STREAM"}});
  for (const int32_t id : ids) {
    ASSERT_TRUE(
        RunUntil({client.get()}, [&] { return client->stream(id).reset_code.has_value(); }));
    EXPECT_EQ(client->stream(id).reset_code, NGHTTP2_PROTOCOL_ERROR) << id;
  }
  const int32_t good = client->Request(GrpcRequest("/a.B/C", {{"content-length", "4"}}), "body");
  ASSERT_TRUE(SyncWithServer(*client));
  EXPECT_FALSE(client->stream(good).closed);
  EXPECT_EQ(proxy->counters().calls.open, 1u) << "only the valid request";
  proxy.Advance(kBeyondHeaderTimeout);
  EXPECT_TRUE(SyncWithServer(*client));
}

TEST(LimitsTest, IdleConnectionOutlivesHeaderTimeout) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(SyncWithServer(*client));
  for (int i = 0; i < 3; ++i) {
    proxy.Advance(kBeyondHeaderTimeout);
    EXPECT_TRUE(SyncWithServer(*client));
  }
}

TEST(LimitsTest, Http1NotFoundResponseMentionsGrpc) {
  TestProxy proxy(kUnusedBackends);
  auto client = RawPeer::Connect(proxy.port());
  client->parse = false;
  client->WriteRaw("GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n");
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  // Any byte before the status line makes curl fail with "Received HTTP/0.9".
  EXPECT_THAT(client->raw_text(), StartsWith("HTTP/1.1 404"));
  EXPECT_THAT(client->raw_text(), HasSubstr("gRPC"));
}

// Sets up a client that never reads its responses. Each response fills a flow control window.
class UnreadResponsesTest : public ::testing::Test {
 protected:
  void SendResponses(int calls) {
    client_ = RawPeer::Connect(proxy_.port(), {.auto_window = false});
    for (int i = 0; i < calls; ++i) client_->Request(GrpcRequest("/a.B/C"));
    client_->Step(0);
    backend_ = listener_.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000}}});
    ASSERT_NE(backend_, nullptr);
    last_ = 2 * calls - 1;
    ASSERT_TRUE(Run([&] { return backend_->stream(last_).ended; }));
    for (int32_t id = 1; id <= last_; id += 2) {
      backend_->Respond(id, GrpcResponse(), /*end=*/false);
      backend_->Send(id, std::string(size_t{128} << 10, 'a'), /*end=*/true);
    }
    // The client accepts one window for the whole connection. The proxy buffers one window per
    // call.
    ASSERT_TRUE(Run([&] { return backend_->bytes_unsent(last_) <= size_t{64} << 10; }));
    Settle(proxy_);
  }

  void AdvanceTime(absl::Duration time) {
    proxy_.Advance(time);
    Settle(proxy_);
    client_->Step(0);
  }

  bool Run(const std::function<bool()>& done) {
    return RunUntil({client_.get(), backend_.get()}, done);
  }

  RawListener listener_;
  TestProxy proxy_{{listener_.address()}};
  std::unique_ptr<RawPeer> client_;
  std::unique_ptr<RawPeer> backend_;
  int32_t last_ = 0;
};

TEST_F(UnreadResponsesTest, ResetAfterStallTimeout) {
  SendResponses(2);
  AdvanceTime(absl::Seconds(15));
  EXPECT_EQ(proxy_->counters().calls.open, 2u);
  AdvanceTime(absl::Seconds(20));
  ASSERT_TRUE(Run([&] { return client_->stream(last_).reset_code.has_value(); }));
  EXPECT_EQ(client_->stream(last_).reset_code, NGHTTP2_ENHANCE_YOUR_CALM);
  ASSERT_TRUE(Run([&] { return proxy_->counters().calls.open == 0; }));
}

// A few such clients could otherwise make the proxy buffer hundreds of megabytes.
TEST_F(UnreadResponsesTest, ResetSoonerUnderMemoryPressure) {
  SendResponses(600);
  AdvanceTime(absl::Seconds(11));
  EXPECT_TRUE(Run([&] { return proxy_->counters().calls.open <= 512; }));
}

TEST(LimitsTest, RejectsConnectionsOverLimit) {
  TestProxy proxy(kUnusedBackends, {.max_client_connections = 2});
  auto one = RawPeer::Connect(proxy.port());
  auto two = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(SyncWithServer(*one) && SyncWithServer(*two));
  ASSERT_EQ(proxy->counters().connections.open, 2u);
  auto three = RawPeer::Connect(proxy.port());
  ASSERT_TRUE(RunUntil({three.get()}, [&] { return three->goaways() == 1; }));
  EXPECT_EQ(three->goaway_code(), NGHTTP2_ENHANCE_YOUR_CALM);
  EXPECT_THAT(three->goaway_text(), HasSubstr("the limit is 2,"));
  EXPECT_EQ(proxy->counters().connections.rejected_total, 1u);
  auto curl = RawPeer::Connect(proxy.port());
  curl->parse = false;
  curl->WriteRaw("GET /health HTTP/1.1\r\nHost: a\r\n\r\n");
  ASSERT_TRUE(RunUntil({curl.get()}, [&] { return curl->closed(); }));
  EXPECT_THAT(curl->raw_text(), ::testing::StartsWith("HTTP/1.0 503 "));
  EXPECT_THAT(curl->raw_text(), HasSubstr("the limit is 2,"));
  one->Close();
  ASSERT_TRUE(SyncWithServer(*two));
  ASSERT_EQ(proxy->counters().connections.open, 1u);
  auto four = RawPeer::Connect(proxy.port());
  four->Ping();
  EXPECT_TRUE(RunUntil({four.get()}, [&] { return four->ping_acks() == 1; }));
}

TEST(LimitsTest, ReservesTenthOfConnectionsForOtherHosts) {
  TestProxy proxy(kUnusedBackends, {.max_client_connections = 10});
  std::vector<std::unique_ptr<RawPeer>> clients;
  const auto admitted = [&](uint8_t host) {
    RawPeer* client = clients.emplace_back(RawPeer::Connect(proxy.port(), {.host = host})).get();
    client->Ping();
    EXPECT_TRUE(RunUntil({client}, [&] { return client->ping_acks() + client->goaways() > 0; }));
    return client->goaways() == 0;
  };
  for (int i = 0; i < 9; ++i) ASSERT_TRUE(admitted(1)) << i;
  EXPECT_FALSE(admitted(1));
  EXPECT_TRUE(admitted(2));
  EXPECT_FALSE(admitted(3));
}

TEST(StartTest, ReportsAddressInUse) {
  const SystemClock clock;
  auto view = std::make_shared<View>();
  view->policy = "round_robin";
  RawListener taken;
  TestProxy running(kUnusedBackends, {.threads = 2});
  for (const std::string& address : {taken.address(), absl::StrCat("127.0.0.1:", running.port())}) {
    for (int threads : {1, 2}) {
      const auto proxy = Proxy::Start({.listen = address, .threads = threads}, view, &clock);
      ASSERT_EQ(proxy.status().code(), absl::StatusCode::kFailedPrecondition);
      EXPECT_THAT(std::string(proxy.status().message()), HasSubstr(address));
    }
  }
}

TEST(StartTest, RejectsInvalidAddresses) {
  const SystemClock clock;
  auto view = std::make_shared<View>();
  view->policy = "round_robin";
  for (const char* address : {"", "nowhere", "127.0.0.1", "127.0.0.1:99999", "no such host:1"}) {
    EXPECT_EQ(Proxy::Start({.listen = address}, view, &clock).status().code(),
              absl::StatusCode::kInvalidArgument)
        << address;
  }
}

// Drain() blocks, so it runs on a separate thread.
class DrainTest : public ::testing::Test {
 protected:
  void StartCall(absl::Duration drain_timeout) {
    ProxyOptions options;
    options.drain_timeout = drain_timeout;
    proxy_ = std::make_unique<TestProxy>(std::vector{listener_.address()}, std::move(options));
    client_ = RawPeer::Connect(proxy_->port());
    client_->Request(GrpcRequest("/a.B/C"), "x");
    client_->Step(0);
    backend_ = listener_.Accept();
    ASSERT_TRUE(
        RunUntil({client_.get(), backend_.get()}, [&] { return backend_->stream(1).ended; }));
    drain_ = std::thread([this] { (*proxy_)->Drain(); });
    ASSERT_TRUE(RunUntil({client_.get()}, [&] { return client_->goaways() == 2; }));
    EXPECT_EQ(client_->goaway_last_id(), 1);
    EXPECT_EQ(client_->goaway_code(), NGHTTP2_NO_ERROR);
  }

  RawListener listener_;
  std::unique_ptr<TestProxy> proxy_;
  std::unique_ptr<RawPeer> client_;
  std::unique_ptr<RawPeer> backend_;
  std::thread drain_;
};

TEST_F(DrainTest, FinishesInFlightCalls) {
  StartCall(absl::Seconds(30));
  backend_->Respond(1, GrpcResponse(), /*end=*/false);
  backend_->Send(1, "response", /*end=*/true);
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] { return client_->closed(); }));
  drain_.join();
  EXPECT_EQ(client_->stream(1).data, "response");
  EXPECT_TRUE(client_->stream(1).ended);
}

TEST_F(DrainTest, AbortsCallsAfterTimeout) {
  StartCall(absl::Milliseconds(100));
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] { return client_->closed(); }));
  drain_.join();
  EXPECT_EQ(client_->stream(1).Header("grpc-status"), "14");
  EXPECT_THAT(client_->stream(1).Header("grpc-message"), HasSubstr("shutting down"));
  EXPECT_THAT(client_->stream(1).Header("grpc-message"), HasSubstr("may or may not have been"));
  EXPECT_EQ(proxy_->stats(listener_.address()).in_flight(), 0u);
}

}  // namespace
}  // namespace synod::balancer
