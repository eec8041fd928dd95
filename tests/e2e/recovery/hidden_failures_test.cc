// Tests that clients of the balancer do not notice when a node dies, hangs, restarts or is drained.
#include <chrono>
#include <csignal>
#include <cstdint>
#include <future>
#include <iostream>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/time/time.h"
#include "etcd/election.grpc.pb.h"
#include "etcd/lock.grpc.pb.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/recovery/bare_connection.h"
#include "tests/e2e/recovery/checked_load.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/write_load.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

constexpr absl::Duration kRecoveryTimeout = absl::Seconds(30 * kSanitizerSlowdown);

// Round robin spreads the streams over all nodes. Short ejections keep the test fast.
ClusterOptions OptionsForFailures(Security security = kPlain) {
  return {
      .balancer_flags = {"--policy=round_robin", "--ejection-time=1s", "--max-ejection-time=1s"},
      .security = security};
}

// Returns node 1 if there is no leader, so that the failing test can continue.
int AwaitLeader(const Cluster& cluster) {
  int leader = 0;
  EXPECT_TRUE(testing::Await(kRecoveryTimeout, [&] { return (leader = cluster.Leader()) != 0; }));
  return leader == 0 ? 1 : leader;
}

int AwaitFollower(const Cluster& cluster) {
  return AwaitLeader(cluster) % 3 + 1;
}

void SetDrained(const Cluster& cluster, int node, bool is_drained) {
  testing::Command command{{Program("synodctl"), "lb", is_drained ? "drain" : "undrain",
                            cluster.node_address(node), "--admin=" + cluster.admin_grpc_address()}};
  if (const Credentials root = cluster.endpoint().credentials; !root.user.empty())
    command.argv.push_back("--user=" + root.user + ":" + root.password);
  const testing::ProcessResult result = testing::RunToCompletion(command, kRecoveryTimeout);
  EXPECT_EQ(result.exit_code, 0) << result.error;
}

void StartAndAwaitReady(Cluster& cluster, int node) {
  cluster.StartNode(node);
  EXPECT_TRUE(cluster.AwaitAllReady(kRecoveryTimeout));
}

class HiddenFailuresTest : public ::testing::TestWithParam<Security> {};

TEST_P(HiddenFailuresTest, ClientsSeeNoErrorsAndStreamsSurvive) {
  Cluster cluster(OptionsForFailures(GetParam()));
  CheckedLoad load(cluster.endpoint(), GetParam().expiring_tokens);
  ASSERT_TRUE(load.AwaitProgress());

  std::vector<int64_t> pauses_ms;
  for (int i = 0; i < 3; ++i) {
    const int leader = AwaitLeader(cluster);
    load.TakeLongestWrite();
    cluster.KillNode(leader);
    ASSERT_TRUE(load.AwaitProgress()) << "after killing the leader";
    pauses_ms.push_back(absl::ToInt64Milliseconds(load.TakeLongestWrite()));
    StartAndAwaitReady(cluster, leader);
  }
  RecordProperty("write_pauses_ms", absl::StrJoin(pauses_ms, ","));
  std::cout << "write pauses after leader kills: " << absl::StrJoin(pauses_ms, ", ") << " ms\n";

  for (const bool is_leader : {true, false}) {
    const int node = is_leader ? AwaitLeader(cluster) : AwaitFollower(cluster);
    cluster.process(node).Signal(SIGSTOP);
    const bool has_progressed = load.AwaitProgress();
    cluster.process(node).Signal(SIGCONT);
    ASSERT_TRUE(has_progressed) << "while the " << (is_leader ? "leader" : "follower")
                                << " was paused";
    ASSERT_TRUE(cluster.AwaitAllReady(kRecoveryTimeout));
  }

  const int restarted = AwaitLeader(cluster);
  cluster.process(restarted).Signal(SIGTERM);
  ASSERT_EQ(cluster.process(restarted).WaitForExit(kRecoveryTimeout), 0);
  ASSERT_TRUE(load.AwaitProgress()) << "after stopping the leader";
  StartAndAwaitReady(cluster, restarted);

  SetDrained(cluster, AwaitLeader(cluster), true);
  ASSERT_TRUE(load.AwaitProgress()) << "after draining the leader";
  load.StopAndVerify();
}

// Tier: release
TEST_P(HiddenFailuresTest, ClientsSeeNoErrorsIfConnectionsToLeaderAreDropped) {
  ClusterOptions options = OptionsForFailures(GetParam());
  options.delayed_node = 1;
  Cluster cluster(options);
  ASSERT_TRUE(cluster.MoveLeader(1, kRecoveryTimeout));
  CheckedLoad load(cluster.endpoint(), GetParam().expiring_tokens);
  ASSERT_TRUE(load.AwaitProgress());
  cluster.delay_proxy().Freeze();
  ASSERT_TRUE(load.AwaitProgress());
  ASSERT_TRUE(cluster.AwaitAllReady(kRecoveryTimeout));
  ASSERT_TRUE(load.AwaitProgress());
  load.StopAndVerify();
}

INSTANTIATE_TEST_SUITE_P(Security, HiddenFailuresTest,
                         ::testing::Values(kPlain, kTlsAndAuth, kTlsAndExpiringTokens),
                         ::testing::PrintToStringParamName());

// Tests the queues of Lock and Campaign calls, and Observe streams.
class CandidateFailoverTest : public ::testing::Test {
 protected:
  static constexpr char kName[] = "name";

  struct Candidate {
    std::unique_ptr<grpc::ClientContext> context;
    std::string key;
    std::future<grpc::Status> result;
  };
  enum class Method { kLock, kCampaign };

  ~CandidateFailoverTest() override {
    for (Candidate& candidate : candidates_) candidate.context->TryCancel();
  }

  // Returns the keys of the candidates by create revision, which is the order of the queue.
  std::map<int64_t, std::string> Queue() {
    etcdserverpb::RangeResponse response;
    EXPECT_EQ(StatusText(client_.List(kName, Read::kLinearizable, kRecoveryTimeout, &response)),
              "OK");
    std::map<int64_t, std::string> queue;
    for (const mvccpb::KeyValue& kv : response.kvs()) queue[kv.create_revision()] = kv.key();
    return queue;
  }

  // Returns 0 if the key does not exist. Every attempt of a call increments its key's version.
  int64_t VersionOf(const std::string& key) {
    etcdserverpb::RangeResponse response;
    EXPECT_EQ(StatusText(client_.Get(key, Read::kLinearizable, kRecoveryTimeout, &response)), "OK");
    return response.kvs().empty() ? 0 : response.kvs(0).version();
  }

  // Starts a call and waits until it has joined the queue. If `lease` is 0, the node grants one.
  Candidate& Enqueue(Method method, int64_t lease) {
    if (lease != 0) {
      EXPECT_EQ(StatusText(client_.LeaseGrant(lease, /*ttl=*/600, kRecoveryTimeout)), "OK");
    }
    const size_t old_size = Queue().size();
    Candidate& candidate = candidates_.emplace_back();
    candidate.context = connection_.NewContext();
    candidate.result = std::async(std::launch::async, [this, method, lease, &candidate] {
      return method == Method::kLock ? Lock(*candidate.context, lease)
                                     : Campaign(*candidate.context, lease);
    });
    EXPECT_TRUE(testing::Await(kRecoveryTimeout, [&] {
      const std::map<int64_t, std::string> queue = Queue();
      if (queue.size() > old_size) candidate.key = queue.rbegin()->second;
      return queue.size() > old_size;
    }));
    return candidate;
  }

  // Like Enqueue(), but makes the balancer choose `node`.
  Candidate& EnqueueOn(int node, Method method, int64_t lease) {
    for (const int other : cluster_.members()) {
      if (other != node) SetDrained(cluster_, other, true);
    }
    Candidate& candidate = Enqueue(method, lease);
    for (const int other : cluster_.members()) {
      if (other != node) SetDrained(cluster_, other, false);
    }
    return candidate;
  }

  grpc::Status Lock(grpc::ClientContext& context, int64_t lease) {
    v3lockpb::LockRequest request;
    request.set_name(kName);
    request.set_lease(lease);
    v3lockpb::LockResponse response;
    return locks_.Lock(&context, request, &response);
  }

  grpc::Status Campaign(grpc::ClientContext& context, int64_t lease) {
    v3electionpb::CampaignRequest request;
    request.set_name(kName);
    request.set_lease(lease);
    request.set_value("initial");
    v3electionpb::CampaignResponse response;
    return elections_.Campaign(&context, request, &response);
  }

  void Unlock(const std::string& key) {
    v3lockpb::UnlockRequest request;
    request.set_key(key);
    v3lockpb::UnlockResponse response;
    EXPECT_EQ(StatusText(locks_.Unlock(connection_.NewContext().get(), request, &response)), "OK");
  }

  static bool IsWaiting(const Candidate& candidate) {
    return candidate.result.wait_for(std::chrono::seconds(0)) == std::future_status::timeout;
  }

  Cluster cluster_{OptionsForFailures()};
  Client client_{cluster_.endpoint()};
  BareConnection connection_{cluster_.endpoint()};
  v3lockpb::Lock::Stub locks_{connection_.channel()};
  v3electionpb::Election::Stub elections_{connection_.channel()};
  std::list<Candidate> candidates_;
};

TEST_F(CandidateFailoverTest, LockWaitersKeepTheirOrderWhileEveryNodeIsKilled) {
  for (const int64_t lease : {4, 3, 0, 2, 1}) Enqueue(Method::kLock, lease);
  const std::map<int64_t, std::string> queue = Queue();
  ASSERT_EQ(queue.size(), candidates_.size());
  candidates_.front().result.wait();
  for (const int node : cluster_.members()) {
    cluster_.KillNode(node);
    EXPECT_EQ(Queue(), queue);
    StartAndAwaitReady(cluster_, node);
  }
  EXPECT_EQ(Queue(), queue);
  while (!candidates_.empty()) {
    ASSERT_EQ(StatusText(candidates_.front().result.get()), "OK");
    const std::string holder = candidates_.front().key;
    candidates_.pop_front();
    for (const Candidate& waiter : candidates_) EXPECT_TRUE(IsWaiting(waiter)) << waiter.key;
    Unlock(holder);
  }
  EXPECT_THAT(Queue(), ::testing::IsEmpty());
}

TEST_F(CandidateFailoverTest, PausedNodeDoesNotDeleteKeyThatAnotherNodeGranted) {
  const Candidate& holder = Enqueue(Method::kLock, /*lease=*/1);
  const int node = AwaitFollower(cluster_);
  Candidate& waiter = EnqueueOn(node, Method::kLock, /*lease=*/2);
  cluster_.process(node).Signal(SIGSTOP);
  EXPECT_TRUE(testing::Await(kRecoveryTimeout, [&] { return VersionOf(waiter.key) > 1; }));
  Unlock(holder.key);
  EXPECT_EQ(StatusText(waiter.result.get()), "OK");
  cluster_.process(node).Signal(SIGCONT);
  // The node tries to withdraw its abandoned attempt after a grace period of 20 seconds.
  EXPECT_FALSE(testing::Await(absl::Seconds(22), [&] { return VersionOf(waiter.key) == 0; }));
}

TEST_F(CandidateFailoverTest, CanceledCampaignLeavesNoKeyAfterItsNodeWasKilled) {
  const Candidate& winner = Enqueue(Method::kCampaign, /*lease=*/1);
  const int node = AwaitFollower(cluster_);
  Candidate& waiter = EnqueueOn(node, Method::kCampaign, /*lease=*/2);
  cluster_.KillNode(node);
  ASSERT_TRUE(testing::Await(kRecoveryTimeout, [&] { return VersionOf(waiter.key) > 1; }));
  waiter.context->TryCancel();
  EXPECT_EQ(waiter.result.get().error_code(), grpc::StatusCode::CANCELLED);
  EXPECT_TRUE(testing::Await(kRecoveryTimeout, [&] { return VersionOf(waiter.key) == 0; }));
  EXPECT_GT(VersionOf(winner.key), 0);
}

TEST_F(CandidateFailoverTest, MovedWaitersThatCancelTogetherLeaveNoKeys) {
  const Candidate& holder = Enqueue(Method::kLock, /*lease=*/1);
  const int node = AwaitFollower(cluster_);
  for (int64_t lease = 2; lease <= 7; ++lease) EnqueueOn(node, Method::kLock, lease);
  SetDrained(cluster_, node, true);
  for (const Candidate& waiter : candidates_) {
    if (&waiter == &holder) continue;
    ASSERT_TRUE(testing::Await(kRecoveryTimeout, [&] { return VersionOf(waiter.key) > 1; }));
  }
  for (Candidate& candidate : candidates_) candidate.context->TryCancel();
  EXPECT_TRUE(testing::Await(kRecoveryTimeout, [&] { return Queue().size() == 1; }));
  EXPECT_GT(VersionOf(holder.key), 0);
}

// The leader survives, so the calls move to a node that does not yet know that the quorum is lost.
TEST_F(CandidateFailoverTest, CallsThatEndWithoutQuorumLeaveNoKeys) {
  const Candidate& holder = Enqueue(Method::kLock, /*lease=*/1);
  const int node = AwaitFollower(cluster_);
  Candidate& lock = EnqueueOn(node, Method::kLock, /*lease=*/2);
  Candidate& campaign = EnqueueOn(node, Method::kCampaign, /*lease=*/3);
  const int other = node % 3 + 1;
  for (const int follower : {other, node}) cluster_.KillNode(follower);
  EXPECT_THAT(StatusText(client_.Get(kName, Read::kLinearizable, absl::Seconds(3), nullptr)),
              ::testing::Ne("OK"));
  for (Candidate* waiter : {&lock, &campaign}) {
    waiter->context->TryCancel();
    EXPECT_FALSE(waiter->result.get().ok());
  }
  for (const int follower : {other, node}) cluster_.StartNode(follower);
  EXPECT_TRUE(testing::Await(kRecoveryTimeout, [&] { return Queue().size() == 1; }));
  EXPECT_GT(VersionOf(holder.key), 0);
}

TEST_F(CandidateFailoverTest, ObserveReportsEachValueOnceWhileEveryNodeIsKilled) {
  Candidate& winner = Enqueue(Method::kCampaign, /*lease=*/1);
  ASSERT_EQ(StatusText(winner.result.get()), "OK");
  v3electionpb::LeaderRequest request;
  request.set_name(kName);
  const auto context = connection_.NewContext();
  const auto stream = elections_.Observe(context.get(), request);
  v3electionpb::LeaderResponse observed;
  ASSERT_TRUE(stream->Read(&observed));
  EXPECT_EQ(observed.kv().value(), "initial");

  v3electionpb::ProclaimRequest proclaim;
  proclaim.mutable_leader()->set_name(kName);
  proclaim.mutable_leader()->set_key(winner.key);
  proclaim.mutable_leader()->set_rev(observed.kv().create_revision());
  proclaim.mutable_leader()->set_lease(1);
  for (const int node : cluster_.members()) {
    if (node > 1) StartAndAwaitReady(cluster_, node - 1);
    cluster_.KillNode(node);
    proclaim.set_value(absl::StrCat("after killing node ", node));
    v3electionpb::ProclaimResponse response;
    ASSERT_EQ(StatusText(elections_.Proclaim(connection_.NewContext().get(), proclaim, &response)),
              "OK");
    ASSERT_TRUE(stream->Read(&observed)) << StatusText(stream->Finish());
    EXPECT_EQ(observed.kv().value(), proclaim.value());
  }
}

}  // namespace
}  // namespace synod::e2e
