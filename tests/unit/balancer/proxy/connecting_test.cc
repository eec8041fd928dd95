// Tests how the proxy handles calls when a backend is unreachable or has reached its stream limit.
// A client's HTTP/2 stream IDs are 1, 3, 5 and so on. gRPC status 4 is DEADLINE_EXCEEDED, and 14 is
// UNAVAILABLE.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <string>

#include "tests/support/http2/frame_bytes.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using test::RawListener;
using test::RawPeer;
using test::RunUntil;
using ::testing::HasSubstr;
using ::testing::StartsWith;

TEST(ConnectFailureTest, RetryUsesNewConnectionAfterConnectionLoss) {
  RawListener listener;
  TestProxy proxy({listener.address()}, {}, kClusterMode);
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest(kReadPath), "the request");
  client->Step(0);
  auto backend = listener.Accept();
  ASSERT_TRUE(RunUntil({client.get(), backend.get()}, [&] { return backend->stream(1).ended; }));
  backend->Close(/*abort=*/true);
  auto new_connection = listener.Accept();
  ASSERT_NE(new_connection, nullptr);
  ASSERT_TRUE(RunUntil({client.get(), new_connection.get()}, [&] {
    RespondToAll(*new_connection, "response");
    return client->stream(1).ended;
  }));
  EXPECT_EQ(client->stream(1).data, "response");
}

using IdleConnectionTest = ScriptedProxyTest;

TEST_F(IdleConnectionTest, ClosesConnectionToGenericBackendOnlyAfterItsLastCall) {
  Start();
  const int32_t first = client_->Request(GrpcRequest("/a.B/C"), "x");
  const ScriptedBackend::Call call = NextCall();
  Advance(absl::Minutes(2));
  call.Succeed("ok");
  EXPECT_EQ(AwaitStatus(first), "0");
  EXPECT_EQ(call.peer->goaway_count(), 0);

  Advance(absl::Minutes(2));
  EXPECT_TRUE(Run([&] { return call.peer->closed(); }));
  const int32_t second = client_->Request(GrpcRequest("/a.B/C"), "x");
  NextCall().Succeed("ok");
  EXPECT_EQ(AwaitStatus(second), "0");
}

TEST(ConnectFailureTest, RetriesWhenBackendIsDown) {
  uint16_t dead_port = 0;
  {
    RawListener closed_listener;
    dead_port = closed_listener.port();
  }
  RawListener live_listener;
  const std::string dead_address = absl::StrCat("127.0.0.1:", dead_port);
  TestProxy proxy({dead_address, live_listener.address()});
  auto client = RawPeer::Connect(proxy.port());
  for (int i = 0; i < 4; ++i) client->Request(GrpcRequest("/a.B/C"), "x");
  client->Step(0);
  auto backend = live_listener.Accept();
  ASSERT_NE(backend, nullptr);
  ASSERT_TRUE(RunUntil({client.get(), backend.get()}, [&] {
    RespondToAll(*backend, "ok");
    return client->stream(7).ended && client->stream(1).ended;
  }));
  for (int id = 1; id <= 7; id += 2) EXPECT_EQ(client->stream(id).data, "ok");
  EXPECT_GE(proxy.stats(dead_address).consecutive_failures.load(), 1u);
  EXPECT_EQ(proxy.stats(live_listener.address()).consecutive_failures.load(), 0u);
}

// A name can resolve to several addresses, and the backend may listen on only some of them. For
// example, localhost may resolve to ::1 first, but the backend may listen only on IPv4.
TEST(ConnectFailureTest, TriesEveryResolvedAddress) {
  RawListener listener;
  ProxyOptions options;
  options.resolve =
      [&listener](const std::string& name) -> absl::StatusOr<std::vector<SocketAddress>> {
    EXPECT_EQ(name, "backend:1");
    return std::vector{Resolve("127.0.0.1:1", true)->front(), Resolve("127.0.0.1:2", true)->front(),
                       Resolve(listener.address(), true)->front()};
  };
  TestProxy proxy({"backend:1"}, options);
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a/b"), "the request");
  client->Step(0);
  auto backend = listener.Accept();
  ASSERT_NE(backend, nullptr);
  ASSERT_TRUE(RunUntil({client.get(), backend.get()}, [&] {
    RespondToAll(*backend, "response");
    return client->stream(1).ended;
  }));
  EXPECT_EQ(client->stream(1).data, "response");
  EXPECT_EQ(proxy.stats("backend:1").failures_total.load(), 0u);
}

TEST(ConnectFailureTest, ErrorMentionsUnreachableBackendAndCause) {
  uint16_t dead_port = 0;
  {
    RawListener closed_listener;
    dead_port = closed_listener.port();
  }
  const std::string dead_address = absl::StrCat("127.0.0.1:", dead_port);
  TestProxy proxy({dead_address});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C"), "x");
  client->Request(
      {{":method", "POST"}, {":scheme", "http"}, {":path", "/v3/kv/range"}, {":authority", "a"}});
  ASSERT_TRUE(
      RunUntil({client.get()}, [&] { return client->stream(1).ended && client->stream(3).ended; }));
  EXPECT_EQ(client->stream(1).Header(":status"), "200");
  EXPECT_EQ(client->stream(1).Header("content-type"), "application/grpc");
  EXPECT_EQ(client->stream(1).Header("grpc-status"), "14");
  EXPECT_THAT(client->stream(1).Header("grpc-message"), HasSubstr(dead_address));
  EXPECT_THAT(client->stream(1).Header("grpc-message"), HasSubstr("refused"));
  EXPECT_THAT(client->stream(1).Header("grpc-message"),
              HasSubstr("was not executed: safe to retry"));
  EXPECT_THAT(client->stream(1).Header("grpc-message"), StartsWith("synod-balancer: cannot reach"));
  EXPECT_EQ(client->stream(3).Header(":status"), "503");
  EXPECT_THAT(client->stream(3).data, HasSubstr(dead_address));
}

TEST(ConnectFailureTest, ReportsEmptyBackendList) {
  TestProxy proxy({});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C"), "x");
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(1).ended; }));
  const std::string message = client->stream(1).Header("grpc-message");
  EXPECT_THAT(message,
              StartsWith("synod-balancer: no backend available for /a.B/C: no known backends"));
  EXPECT_THAT(message, HasSubstr("was not executed: safe to retry"));
}

// Tier: full
TEST(ConnectFailureTest, TimesOutIfBackendSendsNoSettingsFrame) {
  RawListener silent_listener;
  ProxyOptions options;
  options.connect_timeout = absl::Milliseconds(100);
  TestProxy proxy({silent_listener.address()}, options);
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C"), "x");
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(1).ended; }));
  EXPECT_EQ(client->stream(1).Header("grpc-status"), "14");
  EXPECT_THAT(client->stream(1).Header("grpc-message"), HasSubstr("SETTINGS"));
  EXPECT_THAT(client->stream(1).Header("grpc-message"),
              HasSubstr("was not executed: safe to retry"));
}

TEST(ConnectFailureTest, ReportsDeadlineExceededWhileConnecting) {
  RawListener slow_listener;
  TestProxy proxy({slow_listener.address()});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C", {{"grpc-timeout", "1n"}}), "x");
  client->Step(0);
  SyncWithProxy(proxy);
  ASSERT_EQ(proxy->counters().calls.total, 1u);
  auto backend = slow_listener.Accept();
  ASSERT_TRUE(RunUntil({client.get(), backend.get()}, [&] { return client->stream(1).ended; }));
  EXPECT_EQ(client->stream(1).Header("grpc-status"), "4");
  EXPECT_THAT(client->stream(1).Header("grpc-message"),
              StartsWith("synod-balancer: deadline exceeded"));
  EXPECT_THAT(client->stream(1).Header("grpc-message"), HasSubstr(slow_listener.address()));
  EXPECT_THAT(client->stream(1).Header("grpc-message"),
              HasSubstr("was not executed: safe to retry"));
}

TEST(ConnectFailureTest, ForwardsRemainingTimeout) {
  RawListener slow_listener;
  TestProxy proxy({slow_listener.address()});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C", {{"grpc-timeout", "1H"}}), "x");
  client->Step(0);
  SyncWithProxy(proxy);
  ASSERT_EQ(proxy->counters().calls.total, 1u);
  auto backend = slow_listener.Accept();
  ASSERT_TRUE(
      RunUntil({client.get(), backend.get()}, [&] { return backend->stream(1).has_headers; }));
  // A grpc-timeout value has at most eight digits. One hour is too long to express in microseconds,
  // so the proxy uses milliseconds.
  EXPECT_THAT(backend->stream(1).Header("grpc-timeout"), ::testing::MatchesRegex("3[56].....m"));
}

TEST(StreamLimitTest, OpensConnectionsUpToLimitThenRejects) {
  RawListener listener;
  ProxyOptions options;
  options.max_connections_per_backend = 3;
  TestProxy proxy({listener.address()}, options);
  auto client = RawPeer::Connect(proxy.port());
  for (int i = 0; i < 7; ++i) client->Request(GrpcRequest("/a.B/C"), "x");
  client->Step(0);
  std::vector<std::unique_ptr<RawPeer>> backends;
  const test::RawOptions two_streams_options{
      .settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 2}}};
  const auto count_requests = [&] {
    size_t sum = 0;
    for (auto& backend : backends) sum += backend->streams().size();
    return sum;
  };
  for (int i = 0; i < 3; ++i) {
    backends.push_back(listener.Accept(two_streams_options));
    ASSERT_NE(backends.back(), nullptr);
    std::vector<RawPeer*> peers = {client.get()};
    for (auto& backend : backends) peers.push_back(backend.get());
    ASSERT_TRUE(RunUntil(peers, [&] { return count_requests() == 2 * backends.size(); }));
  }
  // Six calls are forwarded. The seventh is rejected immediately with an error that names the
  // limit.
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(13).ended; }));
  EXPECT_EQ(client->stream(13).Header("grpc-status"), "14");
  EXPECT_THAT(client->stream(13).Header("grpc-message"), HasSubstr("MAX_CONCURRENT_STREAMS"));
  for (auto& backend : backends) EXPECT_EQ(backend->streams().size(), 2u);
  // Once a call has finished, the connection has room for a new call.
  ASSERT_TRUE(RunUntil({client.get(), backends[0].get()}, [&] {
    RespondToAll(*backends[0], "ok");
    return proxy->counters().calls.open == 4;
  }));
  client->Request(GrpcRequest("/a.B/C"), "x");
  ASSERT_TRUE(RunUntil({client.get(), backends[0].get()},
                       [&] { return backends[0]->streams().size() == 3; }));
}

// Tests that clients share the backend's streams fairly. The proxy has one backend connection with
// a limit of six streams. A greedy client occupies all six streams with requests that never end. To
// make room for another client, the proxy may preempt (cancel) one of the greedy client's calls.
class StreamFairnessTest : public ::testing::Test {
 protected:
  void SetUp() override {
    for (int i = 0; i < 6; ++i) greedy_client_->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
    greedy_client_->Step(0);
    backend_ = listener_.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 6}}});
    ASSERT_NE(backend_, nullptr);
    ASSERT_TRUE(Run([&] { return backend_->streams().size() == 6; }));
  }

  bool Run(const std::function<bool()>& done) {
    return RunUntil({greedy_client_.get(), light_client_.get(), backend_.get()}, done);
  }

  // Makes `client` start a call. Returns true if the call reaches the backend and false if the
  // proxy rejects it.
  bool TryStartCall(RawPeer& client) {
    const size_t previous_stream_count = backend_->streams().size();
    const int32_t id = client.Request(GrpcRequest("/a.B/C"), "y");
    const auto has_arrived = [&] { return backend_->streams().size() > previous_stream_count; };
    EXPECT_TRUE(RunUntil({&client, backend_.get()},
                         [&] { return has_arrived() || client.stream(id).ended; }));
    return has_arrived();
  }

  RawListener listener_;
  TestProxy proxy_{{listener_.address()}, {.max_connections_per_backend = 1}};
  const std::unique_ptr<RawPeer> greedy_client_ = RawPeer::Connect(proxy_.port());
  const std::unique_ptr<RawPeer> light_client_ = RawPeer::Connect(proxy_.port());
  std::unique_ptr<RawPeer> backend_;
};

TEST_F(StreamFairnessTest, PreemptsNewestCallOfClientWithMostStreams) {
  ASSERT_TRUE(TryStartCall(*light_client_));
  EXPECT_EQ(backend_->stream(11).reset_code, NGHTTP2_CANCEL);
  ASSERT_TRUE(Run([&] { return greedy_client_->stream(11).ended; }));
  EXPECT_EQ(greedy_client_->stream(11).Header("grpc-status"), "14");
  EXPECT_THAT(greedy_client_->stream(11).Header("grpc-message"),
              HasSubstr("was preempted; the call may or may not have been"));
  EXPECT_FALSE(greedy_client_->stream(9).ended);
  EXPECT_EQ(proxy_->counters().calls.preemptions_total, 1u);
  EXPECT_FALSE(TryStartCall(*greedy_client_)) << "the preempted client must not regain the stream";
  ASSERT_TRUE(Run([&] {
    RespondToAll(*backend_, "ok");
    return light_client_->stream(1).ended;
  }));
  EXPECT_EQ(light_client_->stream(1).data, "ok");
}

TEST_F(StreamFairnessTest, PreemptsOnlyUntilLightClientHasHalfAsManyStreams) {
  EXPECT_TRUE(TryStartCall(*light_client_));  // Greedy client: 5 streams. Light client: 1.
  EXPECT_TRUE(TryStartCall(*light_client_));  // Greedy client: 4 streams. Light client: 2.
  EXPECT_FALSE(TryStartCall(*light_client_));
}

TEST_F(StreamFairnessTest, HostCannotGainStreamsByOpeningMoreConnections) {
  std::vector<std::unique_ptr<RawPeer>> clients;
  for (int i = 0; i < 3; ++i)
    clients.push_back(RawPeer::Connect(proxy_.port(), {.source_host_octet = 2}));
  EXPECT_TRUE(TryStartCall(*clients[0]));
  EXPECT_TRUE(TryStartCall(*clients[1]));
  EXPECT_FALSE(TryStartCall(*clients[2]));
}

TEST_F(StreamFairnessTest, FinishedCallsDoNotCountAgainstClient) {
  for (int i = 0; i < 5; ++i) {
    ASSERT_TRUE(TryStartCall(*light_client_)) << i;
    ASSERT_TRUE(Run([&] {
      RespondToAll(*backend_, "ok");
      return proxy_->counters().calls.open == 5;
    }));
    ASSERT_TRUE(Run([&] { return light_client_->stream(2 * i + 1).ended; }));
    const size_t previous_stream_count = backend_->streams().size();
    greedy_client_->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
    ASSERT_TRUE(Run([&] { return backend_->streams().size() > previous_stream_count; }));
  }
}

TEST_F(StreamFairnessTest, CanceledCallFreesStreamImmediately) {
  ASSERT_TRUE(Run([&] { return light_client_->has_received_settings(); }));
  std::string batch;
  for (const uint32_t id : {1, 3, 5}) {
    batch += test::GrpcRequest(id, "/a.B/C");
    batch += test::Frame(NGHTTP2_RST_STREAM, 0, id, std::string{0, 0, 0, NGHTTP2_CANCEL});
  }
  light_client_->WriteRaw(batch);
  ASSERT_TRUE(test::SyncWithServer(*light_client_));
  EXPECT_EQ(proxy_->counters().calls.preemptions_total, 1u);
}

TEST_F(StreamFairnessTest, PreemptionPreservesCompleteResponse) {
  backend_->Respond(11, {{":status", "200"}, {"grpc-status", "0"}}, /*end=*/true);
  ASSERT_TRUE(Run([&] { return greedy_client_->stream(11).ended; }));
  ASSERT_TRUE(TryStartCall(*light_client_));
  ASSERT_TRUE(Run([&] { return greedy_client_->stream(11).reset_code.has_value(); }));
  EXPECT_EQ(greedy_client_->stream(11).reset_code, NGHTTP2_NO_ERROR);
}

TEST(StreamLimitTest, DoesNotPreemptWhileAnotherBackendHasCapacity) {
  RawListener listeners[2];
  TestProxy proxy({listeners[0].address(), listeners[1].address()},
                  {.max_connections_per_backend = 1});
  const auto greedy_client = RawPeer::Connect(proxy.port());
  for (int i = 0; i < 4; ++i) greedy_client->Request(GrpcRequest("/a.B/C"), "x");
  greedy_client->Step(0);
  const auto full_backend =
      listeners[0].Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 2}}});
  const auto backend_with_capacity = listeners[1].Accept();
  const auto await_calls = [&](size_t calls) {
    return RunUntil({greedy_client.get(), full_backend.get(), backend_with_capacity.get()}, [&] {
      return full_backend->streams().size() + backend_with_capacity->streams().size() == calls;
    });
  };
  ASSERT_TRUE(await_calls(4));
  for (int i = 0; i < 2; ++i) {  // One of these calls is routed to the full backend first.
    const auto new_client = RawPeer::Connect(proxy.port());
    new_client->Request(GrpcRequest("/a.B/C"), "x");
    new_client->Step(0);
    ASSERT_TRUE(await_calls(5 + i));
  }
  EXPECT_EQ(full_backend->streams().size(), 2u);
  EXPECT_EQ(proxy->counters().calls.preemptions_total, 0u);
}

TEST(StreamLimitTest, DoesNotPreemptOnDrainingConnection) {
  RawListener listener;
  TestProxy proxy({listener.address()}, {.max_connections_per_backend = 1}, kClusterMode);
  const auto read_client = RawPeer::Connect(proxy.port());
  const auto greedy_client = RawPeer::Connect(proxy.port());
  const auto third_client = RawPeer::Connect(proxy.port());
  read_client->Request(GrpcRequest(kReadPath), "x");
  read_client->Step(0);
  const auto draining_backend = listener.Accept();
  ASSERT_TRUE(RunUntil({read_client.get(), draining_backend.get()},
                       [&] { return draining_backend->stream(1).ended; }));
  for (int i = 0; i < 2; ++i) greedy_client->Request(GrpcRequest(kWritePath), "x");
  ASSERT_TRUE(RunUntil({greedy_client.get(), draining_backend.get()},
                       [&] { return draining_backend->stream(5).ended; }));
  draining_backend->SendGoaway(/*last_stream_id=*/5, NGHTTP2_NO_ERROR);
  draining_backend->SendPing();
  ASSERT_TRUE(
      RunUntil({draining_backend.get()}, [&] { return draining_backend->ping_ack_count() == 1; }));
  third_client->Request(GrpcRequest(kWritePath), "x");
  third_client->Step(0);
  const auto full_backend =
      listener.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1}}});
  ASSERT_TRUE(RunUntil({third_client.get(), full_backend.get()},
                       [&] { return full_backend->stream(1).ended; }));
  draining_backend->Close(/*abort=*/true);  // Makes the proxy retry the read.
  ASSERT_TRUE(RunUntil({greedy_client.get()}, [&] { return greedy_client->stream(3).ended; }));
  EXPECT_THAT(greedy_client->stream(3).Header("grpc-message"), HasSubstr(" lost: "));
}

}  // namespace
}  // namespace synod::balancer
