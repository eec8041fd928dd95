// Tests the queue in front of a generic backend, and the rate limits of routes.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <string>

#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using ::testing::HasSubstr;

// Backend `a_` takes one call at a time.
class SheddingTest : public ScriptedProxyTest {
 protected:
  void SetUp() override {
    Start({.threads = 2});
    BackendGate::UpdateAll({&gate()}, /*fixed_limit=*/1, MonotonicTime());
    routes_.Add("", "", {{{"a"}}});
  }

  BackendGate& gate() { return proxy_->stats(a_.listener.address()).gate; }
  void Apply(const std::vector<std::string>& backends = {}) {
    proxy_->SetPools({{"a", backends.empty() ? std::vector{a_.listener.address()} : backends}},
                     routes_);
    Settle();
  }
  int32_t Send(const std::string& body, const std::string& path = "/x.S/M") {
    return client_->Request(GrpcRequest(path, {{"grpc-timeout", "100S"}}), body);
  }
  ScriptedBackend::Call NextCompleteCall() {
    const ScriptedBackend::Call call = NextCall();
    EXPECT_TRUE(Run([&] { return call.stream().ended; }));
    return call;
  }
  void AwaitQueue() {
    ASSERT_TRUE(Run([&] { return gate().queued_calls() > 0; }));
  }

  RouteTable routes_;
};

TEST_F(SheddingTest, QueuedCallOfAnotherThreadStartsWhenSlotIsFree) {
  Apply();
  Send("first");
  const ScriptedBackend::Call first = NextCompleteCall();
  const auto other = test::RawPeer::Connect(proxy_->port());
  other->Request(GrpcRequest("/x.S/M"), "second");
  ASSERT_TRUE(test::SyncWithServer(*other));
  AwaitQueue();
  EXPECT_TRUE(new_calls_.empty());
  first.Succeed("");
  EXPECT_EQ(NextCompleteCall().stream().data, "second");
}

TEST_F(SheddingTest, RejectsCallThatWaitsTooLongWithoutBlamingBackend) {
  Apply();
  client_->Request(GrpcRequest("/x.S/M"), "first");
  NextCompleteCall();
  const int32_t id = client_->Request(GrpcRequest("/x.S/M"), "second");
  AwaitQueue();
  Advance(BackendGate::kMaxWaitWithoutDeadline + absl::Milliseconds(10));
  EXPECT_EQ(AwaitStatus(id), "8");
  EXPECT_THAT(client_->stream(id).Header("grpc-message"),
              HasSubstr("would have to wait for more than 10s; the call was not executed"));
  EXPECT_NE(client_->stream(id).Header("grpc-retry-pushback-ms"), "");
  EXPECT_EQ(proxy_->limit_count(Limit::kOverload), 1u);
  EXPECT_EQ(proxy_->stats(a_.listener.address()).failures_total, 0u);
  EXPECT_EQ(routes_.Results(MonotonicTime()).at(0).shed_calls[0], 1u);
}

TEST_F(SheddingTest, LongCallWithoutDeadlineWaitsForSlot) {
  Apply();
  for (const absl::Duration wait : {absl::ZeroDuration(), absl::Seconds(2)}) {
    client_->Request(GrpcRequest("/x.S/M"), "first");
    const ScriptedBackend::Call first = NextCompleteCall();
    Advance(absl::Seconds(12) - wait);
    const int32_t id = client_->Request(GrpcRequest("/x.S/M"), "second");
    Advance(wait);
    first.Succeed("");
    const ScriptedBackend::Call second = NextCompleteCall();
    Advance(absl::Seconds(12));
    second.Succeed("");
    EXPECT_EQ(AwaitStatus(id), "0");
  }
}

TEST_F(SheddingTest, WaitForReadyDoesNotUseUpWaitForSlot) {
  routes_.Add("x.S", "Patient", {.targets = {{"a"}}, .wait_for_ready = true});
  proxy_->SetPools({{"a", {}}}, routes_);
  Settle();
  const std::array ids = {client_->Request(GrpcRequest("/x.S/Patient"), ""),
                          client_->Request(GrpcRequest("/x.S/Patient"), "")};
  Advance(absl::Seconds(30));
  Apply();
  NextCompleteCall().Succeed("");
  NextCompleteCall().Succeed("");
  for (const int32_t id : ids) EXPECT_EQ(AwaitStatus(id), "0");
}

TEST_F(SheddingTest, FrozenBackendIsNotCalledOverloaded) {
  Apply();
  const auto send = [&] {
    return client_->Request(GrpcRequest("/x.S/M", {{"grpc-timeout", "1S"}}), "");
  };
  for (int i = 0; i < 3; ++i) {
    const int32_t id = send();
    NextCompleteCall();
    Advance(absl::Seconds(1));
    client_->Reset(id, NGHTTP2_CANCEL);
  }
  send();
  NextCompleteCall();
  const int32_t id = send();
  AwaitQueue();
  Advance(absl::Milliseconds(900));
  EXPECT_EQ(AwaitStatus(id), "14");
  EXPECT_THAT(client_->stream(id).Header("grpc-message"), HasSubstr("is not responding"));
  EXPECT_EQ(proxy_->limit_count(Limit::kOverload), 0u);
}

TEST_F(SheddingTest, CanceledCallsFreeTheirPlaces) {
  Apply();
  const int32_t first = Send("first");
  NextCompleteCall();
  const int32_t second = Send("second");
  Send("third");
  AwaitQueue();
  client_->Reset(second, NGHTTP2_CANCEL);
  client_->Reset(first, NGHTTP2_CANCEL);
  EXPECT_EQ(NextCompleteCall().stream().data, "third");
}

TEST_F(SheddingTest, QueuedCallMovesWhenItsBackendIsRemoved) {
  Apply();
  Send("first");
  NextCompleteCall();
  Send("second");
  AwaitQueue();
  Apply({b_.listener.address()});
  EXPECT_EQ(NextCompleteCall().stream().data, "second");
}

TEST_F(SheddingTest, QueuedCallMovesToAddedBackend) {
  Apply();
  Send("first");
  NextCompleteCall();
  Send("second");
  AwaitQueue();
  Apply({a_.listener.address(), b_.listener.address()});
  Advance(absl::Seconds(1));
  EXPECT_EQ(NextCompleteCall().stream().data, "second");
}

TEST_F(SheddingTest, TimeInQueueCausesNoHedge) {
  routes_.Add("x.S", "Hedged",
              {.targets = {{"a"}}, .repeat = RepeatPolicy{2, {}, absl::Seconds(4)}});
  Apply();
  Send("first");
  const ScriptedBackend::Call first = NextCompleteCall();
  const int32_t id = Send("second", "/x.S/Hedged");
  AwaitQueue();
  Advance(absl::Seconds(5));
  first.Succeed("");
  NextCompleteCall().Succeed("");
  EXPECT_EQ(AwaitStatus(id), "0");
  EXPECT_EQ((*proxy_)->counters().calls.retries_total, 0u);
}

TEST_F(SheddingTest, LongPollsDoNotCount) {
  routes_.Add("x.S", "Poll", {.targets = {{"a"}}, .is_long_poll = true});
  Apply();
  for (const char* path : {"/x.S/Poll", "/x.S/M", "/x.S/Poll"}) {
    Send("", path);
    EXPECT_EQ(NextCall().stream().Header(":path"), path);
  }
}

TEST_F(SheddingTest, FixedLimitHoldsForSlowUnaryMethod) {
  const auto view = proxy_->MakeView({a_.listener.address()}, kGenericMode);
  view->long_lived_methods.set();
  (*proxy_)->SetView(view);
  Settle();
  for (const bool is_known : {false, true}) {
    Send("first");
    const ScriptedBackend::Call first = NextCompleteCall();
    const int32_t second = Send("second");
    Advance(absl::Seconds(is_known ? 20 : 2));
    EXPECT_TRUE(new_calls_.empty());
    first.Succeed("");
    NextCompleteCall().Succeed("");
    EXPECT_EQ(AwaitStatus(second), "0");
  }
}

TEST_F(SheddingTest, FixedLimitHoldsForSlowUnaryMethodOnNewBackend) {
  Apply();
  const int32_t id = Send("known");
  NextCompleteCall().Succeed("");
  ASSERT_EQ(AwaitStatus(id), "0");

  BackendGate& new_gate = proxy_->stats(b_.listener.address()).gate;
  BackendGate::UpdateAll({&new_gate}, /*fixed_limit=*/1, MonotonicTime());
  const auto view = proxy_->MakeView({b_.listener.address()}, kGenericMode);
  view->pool = "a";
  view->long_lived_methods.set();
  (*proxy_)->SetView(view);
  Settle();
  Send("first");
  NextCompleteCall();
  Send("second");
  EXPECT_TRUE(Run([&] { return new_gate.queued_calls() == 1; }));
}

TEST_F(SheddingTest, MalformedTimeoutNeverReachesBackend) {
  Apply();
  for (const char* timeout : {"0", "-1S", ""})
    EXPECT_EQ(AwaitStatus(client_->Request(GrpcRequest("/x.S/M", {{"grpc-timeout", timeout}}), "")),
              "3");
  EXPECT_TRUE(new_calls_.empty());
}

TEST_F(SheddingTest, StreamsGiveUpTheirSlots) {
  Apply();
  client_->Request(GrpcRequest("/x.S/Upload"), "", /*end=*/false);
  NextCall();
  Send("", "/x.S/Download");
  Advance(absl::Seconds(1));
  const ScriptedBackend::Call download = NextCompleteCall();
  download.peer->Respond(download.id, GrpcResponse(), /*end=*/false);
  download.peer->Send(download.id, std::string(5, '\0'), /*end=*/false);
  const int32_t id = Send("unary");
  ASSERT_TRUE(Run([&] { return client_->stream(id - 2).data.size() == 5; }));
  Advance(absl::Seconds(1));
  EXPECT_EQ(NextCompleteCall().stream().data, "unary");
}

TEST_F(SheddingTest, RateLimitAppliesToAllConnectionsOfClient) {
  routes_.Add("x.S", "",
              {.targets = {{"a"}}, .rate_limiter = std::make_shared<RateLimiter>(0.01, 1)});
  Apply();
  Send("first");
  NextCompleteCall().Succeed("");
  client_ = test::RawPeer::Connect(proxy_->port());
  const int32_t id = Send("second");
  EXPECT_EQ(AwaitStatus(id), "8");
  EXPECT_THAT(client_->stream(id).Header("grpc-message"), HasSubstr("on route x.S/*"));
  EXPECT_GE(std::stoi(client_->stream(id).Header("grpc-retry-pushback-ms")), 100'000);
  Send("other route", "/y.S/M");
  EXPECT_EQ(NextCompleteCall().stream().data, "other route");
}

}  // namespace
}  // namespace synod::balancer
