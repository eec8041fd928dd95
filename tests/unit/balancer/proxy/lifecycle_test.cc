// Tests starting and draining the proxy.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using test::RawListener;
using test::RawPeer;
using test::RunUntil;
using ::testing::HasSubstr;

TEST(StartTest, ReportsAddressInUse) {
  const SystemClock clock;
  auto view = std::make_shared<View>();
  view->policy = "round_robin";
  RawListener existing_listener;
  TestProxy running_proxy(kUnusedBackends, {.threads = 2});
  for (const std::string& address :
       {existing_listener.address(), absl::StrCat("127.0.0.1:", running_proxy.port())}) {
    for (int threads : {1, 2}) {
      const auto proxy =
          Proxy::Start({.listen = address, .threads = threads}, Routing::To({view}), &clock);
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
    EXPECT_EQ(Proxy::Start({.listen = address}, Routing::To({view}), &clock).status().code(),
              absl::StatusCode::kInvalidArgument)
        << address;
  }
}

// Drains the proxy while a call is in flight. Drain() blocks, so it runs on a separate thread. A
// graceful HTTP/2 shutdown sends two GOAWAY frames, and the second one has the actual last stream
// ID.
class DrainTest : public ::testing::Test {
 protected:
  void StartCallAndDrain(absl::Duration drain_timeout) {
    ProxyOptions options;
    options.drain_timeout = drain_timeout;
    proxy_ = std::make_unique<TestProxy>(std::vector{listener_.address()}, std::move(options));
    client_ = RawPeer::Connect(proxy_->port());
    client_->Request(GrpcRequest("/a.B/C"), "x");
    client_->Step(0);
    backend_ = listener_.Accept();
    ASSERT_TRUE(
        RunUntil({client_.get(), backend_.get()}, [&] { return backend_->stream(1).ended; }));
    drain_thread_ = std::thread([this] { (*proxy_)->Drain(); });
    ASSERT_TRUE(RunUntil({client_.get()}, [&] { return client_->goaway_count() == 2; }));
    EXPECT_EQ(client_->goaway_last_stream_id(), 1);
    EXPECT_EQ(client_->goaway_code(), NGHTTP2_NO_ERROR);
  }

  RawListener listener_;
  std::unique_ptr<TestProxy> proxy_;
  std::unique_ptr<RawPeer> client_;
  std::unique_ptr<RawPeer> backend_;
  std::thread drain_thread_;
};

TEST_F(DrainTest, FinishesInFlightCalls) {
  StartCallAndDrain(absl::Seconds(30));
  backend_->Respond(1, GrpcResponse(), /*end=*/false);
  backend_->Send(1, "response", /*end=*/true);
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] { return client_->closed(); }));
  drain_thread_.join();
  EXPECT_EQ(client_->stream(1).data, "response");
  EXPECT_TRUE(client_->stream(1).ended);
}

TEST_F(DrainTest, AbortsCallsAfterTimeout) {
  StartCallAndDrain(absl::Milliseconds(100));
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] { return client_->closed(); }));
  drain_thread_.join();
  EXPECT_EQ(client_->stream(1).Header("grpc-status"), "14");
  EXPECT_THAT(client_->stream(1).Header("grpc-message"), HasSubstr("shutting down"));
  EXPECT_THAT(client_->stream(1).Header("grpc-message"), HasSubstr("may or may not have been"));
  EXPECT_EQ(proxy_->stats(listener_.address()).in_flight(), 0u);
}

}  // namespace
}  // namespace synod::balancer
