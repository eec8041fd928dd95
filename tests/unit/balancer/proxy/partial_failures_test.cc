// Tests connections and calls that stall although their backend passes its health checks.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/cleanup/cleanup.h"
#include "absl/synchronization/notification.h"
#include "common/etcd/metadata.h"
#include "common/grpc/message_reader.h"
#include "etcd/kv.pb.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

class PartialFailuresTest : public ScriptedProxyTest {
 protected:
  // The timeouts are so long that only the test's clock can reach them.
  static constexpr absl::Duration kStep = absl::Minutes(1);

  std::shared_ptr<const View> StartWithCluster() {
    Start({.max_wait = 10 * kStep, .backend_stall_timeout = kStep});
    const auto view =
        proxy_->MakeView({a_.listener.address(), b_.listener.address()}, kClusterMode);
    view->cluster_uuid = "uuid";
    view->write_routing = WriteRouting::kLeader;
    view->leader_index = 0;
    view->leader_confirmed = true;
    (*proxy_)->SetView(view);
    Settle();
    return view;
  }

  void StartWithProbes() {
    Start({.connect_timeout = 100 * kStep,
           .backend_ping_interval = kStep,
           .backend_ping_timeout = kStep,
           .backend_unresponsive_timeout = 10 * kStep,
           .suspect_ping_timeout = kStep});
    client_->Request(GrpcRequest("/a.B/C"), "");
  }
};

TEST_F(PartialFailuresTest, ProbesGenericBackendWithoutPings) {
  StartWithProbes();
  const ScriptedBackend::Call call = NextCall();
  for (int i = 0; i < 20; ++i) Advance(kStep);
  EXPECT_EQ(call.peer->ping_count(), 0);
  EXPECT_EQ(proxy_->limit_count(Limit::kBackendPingTimeout), 0);
}

TEST_F(PartialFailuresTest, ReplacesDeadConnectionToLiveBackend) {
  StartWithProbes();
  NextCall();
  a_.dead_peers = 1;
  for (int i = 0; i < 3; ++i) Advance(kStep);
  EXPECT_EQ(AwaitStatus(1), "14");
  EXPECT_EQ(proxy_->limit_count(Limit::kBackendPingTimeout), 1);
  client_->Request(GrpcRequest("/a.B/C"), "");
  NextCall().Succeed("");
  EXPECT_EQ(AwaitStatus(3), "0");
}

TEST_F(PartialFailuresTest, CallSurvivesPauseOfGenericBackend) {
  StartWithProbes();
  const ScriptedBackend::Call call = NextCall();
  a_.is_paused = true;
  for (int i = 0; i < 8; ++i) Advance(kStep);
  a_.is_paused = false;
  for (int i = 0; i < 8; ++i) Advance(kStep);
  call.Succeed("");
  EXPECT_EQ(AwaitStatus(1), "0");
}

TEST_F(PartialFailuresTest, CallFailsIfBackendNeverResponds) {
  StartWithProbes();
  NextCall();
  a_.is_paused = true;
  for (int i = 0; i < 12; ++i) Advance(kStep);
  EXPECT_EQ(AwaitStatus(1), "14");
}

TEST_F(PartialFailuresTest, StalledWriteGoesThroughFollower) {
  const auto view = StartWithCluster();
  client_->Request(GrpcRequest(kWritePath, {{"synod-request-id", "1"}}), "put");
  NextCall();
  Advance(kStep);
  NextCall().Succeed("");
  EXPECT_EQ(AwaitStatus(1), "0");
  EXPECT_EQ(view->backends[1].stats->calls_total.Sum(), 1);
  EXPECT_EQ(proxy_->limit_count(Limit::kBackendStallTimeout), 1);
}

TEST_F(PartialFailuresTest, ThrottledWriteDoesNotCountAgainstLeader) {
  const auto view = StartWithCluster();
  client_->Request(GrpcRequest(kWritePath, {{"synod-request-id", "1"}}), "put");
  const ScriptedBackend::Call throttled = NextCall();
  // Another worker's writes keep succeeding.
  view->backends[0].stats->ForClass(MethodClass::kWrite).last_success_second = INT64_MAX / 2;
  Advance(kStep);
  EXPECT_EQ(proxy_->limit_count(Limit::kBackendStallTimeout), 0);
  throttled.Succeed("");
  EXPECT_EQ(AwaitStatus(1), "0");
}

TEST_F(PartialFailuresTest, StalledGenericCallIsNotRepeatedButItsConnectionIsReplaced) {
  Start({.backend_stall_timeout = kStep});
  client_->Request(GrpcRequest("/a.B/C"), "");
  NextCall().Succeed("");
  ASSERT_EQ(AwaitStatus(1), "0");
  client_->Request(GrpcRequest("/a.B/C"), "");
  const ScriptedBackend::Call stalled = NextCall();
  Advance(kStep);
  EXPECT_TRUE(new_calls_.empty());
  EXPECT_EQ(proxy_->stats(a_.listener.address()).consecutive_failures, 1);
  client_->Request(GrpcRequest("/a.B/C"), "");
  EXPECT_NE(NextCall().peer, stalled.peer);
  stalled.Succeed("");
  EXPECT_EQ(AwaitStatus(3), "0");
}

TEST_F(PartialFailuresTest, MovesStalledGetButNotSlowList) {
  StartWithCluster();
  etcdserverpb::RangeRequest range;
  range.set_key("a");
  client_->Request(GrpcRequest(kReadPath), GrpcFrame(range));
  range.set_range_end("z");
  client_->Request(GrpcRequest(kReadPath), GrpcFrame(range));
  NextCall();
  NextCall();
  Advance(kStep);
  NextCall().Succeed("");
  EXPECT_EQ(AwaitStatus(1), "0");
  EXPECT_EQ((*proxy_)->counters().calls.moves_total, 1);
}

TEST_F(PartialFailuresTest, CallsLeaveBackendWhoseLookupHangs) {
  const auto released = std::make_shared<absl::Notification>();
  const absl::Cleanup release = [released] { released->Notify(); };
  Start({.resolve = [released](const std::string&) -> NameLookup::Result {
           released->WaitForNotification();
           return absl::UnavailableError("no response");
         },
         .connect_timeout = kStep});
  proxy_->SetBackends({a_.listener.address(), "hangs.test:1"});
  Settle();
  for (int i = 0; i < 2; ++i) client_->Request(GrpcRequest("/a.B/C"), "");
  NextCall();
  Advance(kStep);
  NextCall();
}

TEST_F(PartialFailuresTest, NewCallWaitsForOnlyBackendWhileItIsPaused) {
  Start({.connect_timeout = kStep, .backend_unresponsive_timeout = 5 * kStep});
  a_.is_paused = true;
  for (int i = 0; i < 2; ++i) {
    client_->Request(GrpcRequest("/a.B/C"), "");
    for (int j = 0; j < 3; ++j) Advance(kStep);
  }
  EXPECT_EQ(AwaitStatus(1), "14");
  a_.is_paused = false;
  NextCall().Succeed("");
  EXPECT_EQ(AwaitStatus(3), "0");
}

// Just after an election, the balancer may know of only one healthy member.
TEST_F(PartialFailuresTest, ReportsErrorOfDamagedMemberWhileViewLacksQuorum) {
  Start({.max_wait = 10 * kStep});
  const auto view = proxy_->MakeView({a_.listener.address(), b_.listener.address()}, kClusterMode);
  view->cluster_uuid = "uuid";
  view->backends[1].state = BackendState::kUnhealthy;
  view->backends[1].is_last_resort = true;
  (*proxy_)->SetView(view);
  Settle();
  const int32_t id = client_->Request(GrpcRequest(kWritePath, {{etcd::kRequestIdKey, "1/a"}}), "x");
  for (size_t attempt = 0; attempt <= view->backends.size(); ++attempt) {
    NextCall().Fail("15", {{"grpc-message", "damaged"},
                           {rpc::kOutcomeKey, "not-executed;reason=internal;fault=node"}});
  }
  EXPECT_EQ(AwaitStatus(id), "15");
  EXPECT_EQ(client_->stream(id).Header("grpc-message"), "damaged");
}

}  // namespace
}  // namespace synod::balancer
