// Tests how the proxy handles calls when a backend is unreachable or has reached its stream limit.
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

TEST(ConnectFailureTest, RetryAvoidsClosingConnection) {
  RawListener only;
  TestProxy proxy({only.address()}, {}, kCluster);
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest(kRead), "the request");
  client->Step(0);
  auto backend = only.Accept();
  ASSERT_TRUE(RunUntil({client.get(), backend.get()}, [&] { return backend->stream(1).ended; }));
  backend->Close(/*abort=*/true);
  auto reconnected = only.Accept();
  ASSERT_NE(reconnected, nullptr);
  ASSERT_TRUE(RunUntil({client.get(), reconnected.get()}, [&] {
    RespondToAll(*reconnected, "response");
    return client->stream(1).ended;
  }));
  EXPECT_EQ(client->stream(1).data, "response");
}

TEST(ConnectFailureTest, RetriesWhenBackendIsDown) {
  uint16_t dead_port = 0;
  {
    RawListener closed;
    dead_port = closed.port();
  }
  RawListener live;
  const std::string dead = absl::StrCat("127.0.0.1:", dead_port);
  TestProxy proxy({dead, live.address()});
  auto client = RawPeer::Connect(proxy.port());
  for (int i = 0; i < 4; ++i) client->Request(GrpcRequest("/a.B/C"), "x");
  client->Step(0);
  auto backend = live.Accept();
  ASSERT_NE(backend, nullptr);
  ASSERT_TRUE(RunUntil({client.get(), backend.get()}, [&] {
    RespondToAll(*backend, "ok");
    return client->stream(7).ended && client->stream(1).ended;
  }));
  for (int id = 1; id <= 7; id += 2) EXPECT_EQ(client->stream(id).data, "ok");
  EXPECT_GE(proxy.stats(dead).consecutive_failures.load(), 1u);
  EXPECT_EQ(proxy.stats(live.address()).consecutive_failures.load(), 0u);
}

// For example, localhost may resolve to ::1 first while the backend listens only on IPv4.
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

TEST(ConnectFailureTest, ErrorNamesUnreachableBackendAndCause) {
  uint16_t dead_port = 0;
  {
    RawListener closed;
    dead_port = closed.port();
  }
  const std::string dead = absl::StrCat("127.0.0.1:", dead_port);
  TestProxy proxy({dead});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C"), "x");
  client->Request({{":method", "POST"}, {":scheme", "http"}, {":path", "/"}, {":authority", "a"}});
  ASSERT_TRUE(
      RunUntil({client.get()}, [&] { return client->stream(1).ended && client->stream(3).ended; }));
  EXPECT_EQ(client->stream(1).Header(":status"), "200");
  EXPECT_EQ(client->stream(1).Header("content-type"), "application/grpc");
  EXPECT_EQ(client->stream(1).Header("grpc-status"), "14");
  EXPECT_THAT(client->stream(1).Header("grpc-message"), HasSubstr(dead));
  EXPECT_THAT(client->stream(1).Header("grpc-message"), HasSubstr("refused"));
  EXPECT_THAT(client->stream(1).Header("grpc-message"),
              HasSubstr("was not executed: safe to retry"));
  EXPECT_THAT(client->stream(1).Header("grpc-message"), StartsWith("synod-balancer: cannot reach"));
  EXPECT_EQ(client->stream(3).Header(":status"), "503");
  EXPECT_THAT(client->stream(3).data, HasSubstr(dead));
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

TEST(ConnectFailureTest, TimesOutWithoutHttp2Settings) {
  RawListener silent;
  ProxyOptions options;
  options.connect_timeout = absl::Milliseconds(100);
  TestProxy proxy({silent.address()}, options);
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C"), "x");
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(1).ended; }));
  EXPECT_EQ(client->stream(1).Header("grpc-status"), "14");
  EXPECT_THAT(client->stream(1).Header("grpc-message"), HasSubstr("SETTINGS"));
  EXPECT_THAT(client->stream(1).Header("grpc-message"),
              HasSubstr("was not executed: safe to retry"));
}

TEST(ConnectFailureTest, ReportsDeadlineExceededWhileConnecting) {
  RawListener slow;
  TestProxy proxy({slow.address()});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C", {{"grpc-timeout", "1n"}}), "x");
  client->Step(0);
  Settle(proxy);
  ASSERT_EQ(proxy->counters().calls.total, 1u);
  auto backend = slow.Accept();
  ASSERT_TRUE(RunUntil({client.get(), backend.get()}, [&] { return client->stream(1).ended; }));
  EXPECT_EQ(client->stream(1).Header("grpc-status"), "4");
  EXPECT_THAT(client->stream(1).Header("grpc-message"),
              StartsWith("synod-balancer: deadline exceeded"));
  EXPECT_THAT(client->stream(1).Header("grpc-message"), HasSubstr(slow.address()));
  EXPECT_THAT(client->stream(1).Header("grpc-message"),
              HasSubstr("was not executed: safe to retry"));
}

TEST(ConnectFailureTest, ForwardsRemainingDeadline) {
  RawListener slow;
  TestProxy proxy({slow.address()});
  auto client = RawPeer::Connect(proxy.port());
  client->Request(GrpcRequest("/a.B/C", {{"grpc-timeout", "1H"}}), "x");
  client->Step(0);
  Settle(proxy);
  ASSERT_EQ(proxy->counters().calls.total, 1u);
  auto backend = slow.Accept();
  ASSERT_TRUE(
      RunUntil({client.get(), backend.get()}, [&] { return backend->stream(1).have_headers; }));
  // An hour takes ten digits in microseconds, which is too many, so the unit is milliseconds.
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
  const test::RawOptions two{.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 2}}};
  const auto requests = [&] {
    size_t sum = 0;
    for (auto& backend : backends) sum += backend->streams().size();
    return sum;
  };
  for (int i = 0; i < 3; ++i) {
    backends.push_back(listener.Accept(two));
    ASSERT_NE(backends.back(), nullptr);
    std::vector<RawPeer*> peers = {client.get()};
    for (auto& backend : backends) peers.push_back(backend.get());
    ASSERT_TRUE(RunUntil(peers, [&] { return requests() == 2 * backends.size(); }));
  }
  // Six calls are forwarded. The seventh is rejected immediately with an error that names the
  // limit.
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(13).ended; }));
  EXPECT_EQ(client->stream(13).Header("grpc-status"), "14");
  EXPECT_THAT(client->stream(13).Header("grpc-message"), HasSubstr("MAX_CONCURRENT_STREAMS"));
  for (auto& backend : backends) EXPECT_EQ(backend->streams().size(), 2u);
  // Once a stream is freed, a new call can use it.
  ASSERT_TRUE(RunUntil({client.get(), backends[0].get()}, [&] {
    RespondToAll(*backends[0], "ok");
    return proxy->counters().calls.open == 4;
  }));
  client->Request(GrpcRequest("/a.B/C"), "x");
  ASSERT_TRUE(RunUntil({client.get(), backends[0].get()},
                       [&] { return backends[0]->streams().size() == 3; }));
}

// The proxy has one backend connection with a limit of six streams. One client holds all six with
// requests that never end.
class StreamSharesTest : public ::testing::Test {
 protected:
  void SetUp() override {
    for (int i = 0; i < 6; ++i) greedy_->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
    greedy_->Step(0);
    backend_ = listener_.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 6}}});
    ASSERT_NE(backend_, nullptr);
    ASSERT_TRUE(Run([&] { return backend_->streams().size() == 6; }));
  }

  bool Run(const std::function<bool()>& done) {
    return RunUntil({greedy_.get(), light_.get(), backend_.get()}, done);
  }

  // Starts a call from `client`. Returns true if it reaches the backend and false if it is
  // rejected.
  bool GetsStream(RawPeer& client) {
    const size_t before = backend_->streams().size();
    const int32_t id = client.Request(GrpcRequest("/a.B/C"), "y");
    const auto arrived = [&] { return backend_->streams().size() > before; };
    EXPECT_TRUE(
        RunUntil({&client, backend_.get()}, [&] { return arrived() || client.stream(id).ended; }));
    return arrived();
  }

  RawListener listener_;
  TestProxy proxy_{{listener_.address()}, {.max_connections_per_backend = 1}};
  const std::unique_ptr<RawPeer> greedy_ = RawPeer::Connect(proxy_.port());
  const std::unique_ptr<RawPeer> light_ = RawPeer::Connect(proxy_.port());
  std::unique_ptr<RawPeer> backend_;
};

TEST_F(StreamSharesTest, PreemptsNewestCallOfLargestClient) {
  ASSERT_TRUE(GetsStream(*light_));
  EXPECT_EQ(backend_->stream(11).reset_code, NGHTTP2_CANCEL);
  ASSERT_TRUE(Run([&] { return greedy_->stream(11).ended; }));
  EXPECT_EQ(greedy_->stream(11).Header("grpc-status"), "14");
  EXPECT_THAT(greedy_->stream(11).Header("grpc-message"),
              HasSubstr("was preempted; the call may or may not have been"));
  EXPECT_FALSE(greedy_->stream(9).ended);
  EXPECT_EQ(proxy_->counters().calls.preemptions_total, 1u);
  EXPECT_FALSE(GetsStream(*greedy_)) << "the preempted client must not regain the stream";
  ASSERT_TRUE(Run([&] {
    RespondToAll(*backend_, "ok");
    return light_->stream(1).ended;
  }));
  EXPECT_EQ(light_->stream(1).data, "ok");
}

TEST_F(StreamSharesTest, DoesNotPreemptForClientWithHalfAsManyStreams) {
  EXPECT_TRUE(GetsStream(*light_));  // greedy_ has 5 streams, light_ has 1.
  EXPECT_TRUE(GetsStream(*light_));  // greedy_ has 4 streams, light_ has 2.
  EXPECT_FALSE(GetsStream(*light_));
}

TEST_F(StreamSharesTest, ExtraConnectionsDoNotIncreaseHostShare) {
  std::vector<std::unique_ptr<RawPeer>> many;
  for (int i = 0; i < 3; ++i) many.push_back(RawPeer::Connect(proxy_.port(), {.host = 2}));
  EXPECT_TRUE(GetsStream(*many[0]));
  EXPECT_TRUE(GetsStream(*many[1]));
  EXPECT_FALSE(GetsStream(*many[2]));
}

TEST_F(StreamSharesTest, FinishedCallsDoNotCount) {
  for (int i = 0; i < 5; ++i) {
    ASSERT_TRUE(GetsStream(*light_)) << i;
    ASSERT_TRUE(Run([&] {
      RespondToAll(*backend_, "ok");
      return proxy_->counters().calls.open == 5;
    }));
    ASSERT_TRUE(Run([&] { return light_->stream(2 * i + 1).ended; }));
    const size_t before = backend_->streams().size();
    greedy_->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
    ASSERT_TRUE(Run([&] { return backend_->streams().size() > before; }));
  }
}

TEST_F(StreamSharesTest, CancelledCallFreesStreamImmediately) {
  ASSERT_TRUE(Run([&] { return light_->settings_seen(); }));
  std::string batch;
  for (const uint32_t id : {1, 3, 5}) {
    batch += test::GrpcRequest(id, "/a.B/C");
    batch += test::Frame(NGHTTP2_RST_STREAM, 0, id, std::string{0, 0, 0, NGHTTP2_CANCEL});
  }
  light_->WriteRaw(batch);
  ASSERT_TRUE(test::SyncWithServer(*light_));
  EXPECT_EQ(proxy_->counters().calls.preemptions_total, 1u);
}

TEST_F(StreamSharesTest, PreemptionPreservesCompleteResponse) {
  backend_->Respond(11, {{":status", "200"}, {"grpc-status", "0"}}, /*end=*/true);
  ASSERT_TRUE(Run([&] { return greedy_->stream(11).ended; }));
  ASSERT_TRUE(GetsStream(*light_));
  ASSERT_TRUE(Run([&] { return greedy_->stream(11).reset_code.has_value(); }));
  EXPECT_EQ(greedy_->stream(11).reset_code, NGHTTP2_NO_ERROR);
}

TEST(StreamLimitTest, DoesNotPreemptWhileAnotherBackendHasCapacity) {
  RawListener listeners[2];
  TestProxy proxy({listeners[0].address(), listeners[1].address()},
                  {.max_connections_per_backend = 1});
  const auto greedy = RawPeer::Connect(proxy.port());
  for (int i = 0; i < 4; ++i) greedy->Request(GrpcRequest("/a.B/C"), "x");
  greedy->Step(0);
  const auto full =
      listeners[0].Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 2}}});
  const auto spare = listeners[1].Accept();
  const auto arrived = [&](size_t calls) {
    return RunUntil({greedy.get(), full.get(), spare.get()},
                    [&] { return full->streams().size() + spare->streams().size() == calls; });
  };
  ASSERT_TRUE(arrived(4));
  for (int i = 0; i < 2; ++i) {  // One of the two calls tries the full backend first.
    const auto newcomer = RawPeer::Connect(proxy.port());
    newcomer->Request(GrpcRequest("/a.B/C"), "x");
    newcomer->Step(0);
    ASSERT_TRUE(arrived(5 + i));
  }
  EXPECT_EQ(full->streams().size(), 2u);
  EXPECT_EQ(proxy->counters().calls.preemptions_total, 0u);
}

TEST(StreamLimitTest, DoesNotPreemptOnDrainingConnection) {
  RawListener listener;
  TestProxy proxy({listener.address()}, {.max_connections_per_backend = 1}, kCluster);
  const auto reader = RawPeer::Connect(proxy.port());
  const auto greedy = RawPeer::Connect(proxy.port());
  const auto third = RawPeer::Connect(proxy.port());
  reader->Request(GrpcRequest(kRead), "x");
  reader->Step(0);
  const auto dying = listener.Accept();
  ASSERT_TRUE(RunUntil({reader.get(), dying.get()}, [&] { return dying->stream(1).ended; }));
  for (int i = 0; i < 2; ++i) greedy->Request(GrpcRequest(kWrite), "x");
  ASSERT_TRUE(RunUntil({greedy.get(), dying.get()}, [&] { return dying->stream(5).ended; }));
  dying->Goaway(/*last_stream_id=*/5, NGHTTP2_NO_ERROR);
  dying->Ping();
  ASSERT_TRUE(RunUntil({dying.get()}, [&] { return dying->ping_acks() == 1; }));
  third->Request(GrpcRequest(kWrite), "x");
  third->Step(0);
  const auto full = listener.Accept({.settings = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1}}});
  ASSERT_TRUE(RunUntil({third.get(), full.get()}, [&] { return full->stream(1).ended; }));
  dying->Close(/*abort=*/true);  // The read is retried.
  ASSERT_TRUE(RunUntil({greedy.get()}, [&] { return greedy->stream(3).ended; }));
  EXPECT_THAT(greedy->stream(3).Header("grpc-message"), HasSubstr(" lost: "));
}

}  // namespace
}  // namespace synod::balancer
