// Tests that a process crash causes only a short pause for clients of the balancer, and that no
// write is lost or duplicated. Before and after each fault, the tests wait for 200 *
// SYNOD_E2E_SECONDS writes. This environment variable defaults to 2.
#include <stdlib.h>

#include <atomic>
#include <csignal>
#include <functional>
#include <future>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/check.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/write_load.h"
#include "tests/support/await.h"
#include "tests/support/process/process.h"
#include "tests/support/speed_target.h"

namespace synod::e2e {
namespace {

using ::testing::AnyOf;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr int kFailoverWriters = 8;
constexpr absl::Duration kFailoverTimeout = absl::Seconds(20);

// Returns the number of acknowledged writes to wait for before and after a fault.
size_t WritesPerPhase() {
  const char* text = getenv("SYNOD_E2E_SECONDS");
  int seconds = 2;
  SYNOD_CHECK(text == nullptr || absl::SimpleAtoi(text, &seconds));
  return 200 * static_cast<size_t>(seconds);
}

TEST(FailoverTest, LeaderCrashUnderLoadPausesWritesBriefly) {
  Cluster cluster({});
  WriteLoad load(cluster.balancer_address(), kFailoverWriters);
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  const int leader = cluster.Leader();
  ASSERT_NE(leader, 0);

  const absl::Time kill_time = absl::Now();
  cluster.KillNode(leader);
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  cluster.StartNode(leader);
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  load.Stop();

  testing::ReportSpeed("longest pause", load.LongestPause(kill_time), absl::Seconds(2));
  EXPECT_THAT(load.Verify(cluster.balancer_address()), IsEmpty());
  EXPECT_TRUE(cluster.AwaitEqualRevisions(kFailoverTimeout)) << "the killed node did not catch up";
}

// Tier: default
TEST(FailoverTest, LeaderCrashIsHiddenFromClients) {
  Cluster cluster({});
  WriteLoad load(cluster.balancer_address(), kFailoverWriters, kFailoverTimeout);
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  cluster.KillNode(cluster.Leader());
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  load.Stop();
  EXPECT_THAT(load.Errors(), IsEmpty());
  EXPECT_THAT(load.Verify(cluster.balancer_address()), IsEmpty());
}

// The leader transfers leadership before it exits. Without the transfer, an election would pause
// writes for at least two thirds of a second.
TEST(FailoverTest, GracefulLeaderShutdownAvoidsElectionPause) {
  Cluster cluster({});
  WriteLoad load(cluster.balancer_address(), kFailoverWriters, kFailoverTimeout);
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  const int leader = cluster.Leader();
  ASSERT_NE(leader, 0);

  const absl::Time signal_time = absl::Now();
  cluster.process(leader).Signal(SIGTERM);
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  EXPECT_EQ(cluster.process(leader).WaitForExit(kFailoverTimeout), 0);
  load.Stop();

  testing::ReportSpeed("longest pause", load.LongestPause(signal_time), absl::Milliseconds(500));
  EXPECT_THAT(load.Verify(cluster.balancer_address()), IsEmpty());
  EXPECT_THAT(load.Errors(), IsEmpty()) << "no write may fail during the leadership transfer";
  EXPECT_THAT(cluster.LogOf(leader), HasSubstr("transferring leadership to=n"));
  for (int node = 1; node <= cluster.size(); ++node) {
    const std::string log = cluster.LogOf(node);
    EXPECT_THAT(log, ::testing::ContainsRegex("leader elected leader=n. ballot=[0-9]+\\.n. "));
    EXPECT_THAT(log, ::testing::Not(::testing::ContainsRegex(
                         " (member|peer|leader|ballot|promised)=[0-9a-f.]{8}")))
        << "members must appear by name";
  }
}

// Tier: default
TEST(FailoverTest, FullClusterCrashLosesNoWrites) {
  Cluster cluster({});
  WriteLoad load(cluster.balancer_address(), kFailoverWriters);
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));

  for (int node = 1; node <= cluster.size(); ++node) cluster.KillNode(node);
  for (int node = 1; node <= cluster.size(); ++node) cluster.StartNode(node);
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  load.Stop();

  EXPECT_THAT(load.Verify(cluster.balancer_address()), IsEmpty());
  EXPECT_TRUE(cluster.AwaitEqualRevisions(kFailoverTimeout));
}

TEST(FailoverTest, ClientsRecoverAfterBalancerRestart) {
  Cluster cluster({});
  WriteLoad load(cluster.balancer_address(), kFailoverWriters);
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));

  cluster.KillBalancer();
  cluster.StartBalancer();
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  load.Stop();

  EXPECT_THAT(load.Verify(cluster.balancer_address()), IsEmpty());
}

// Each client retries a failed write with the same request ID until the write succeeds. The write
// must be applied exactly once.
// Tier: default
TEST(FailoverTest, WritesRetriedWithRequestIdAreAppliedOnceDespiteLeaderCrashes) {
  Cluster cluster({});
  std::atomic<int> total_writes{0};
  std::atomic<bool> stop{false};
  std::vector<int> writes_per_writer(kFailoverWriters);
  std::vector<std::thread> writers;
  for (int writer = 0; writer < kFailoverWriters; ++writer) {
    writers.emplace_back([&, writer] {
      Client client(cluster.balancer_address());
      int& count = writes_per_writer[static_cast<size_t>(writer)];
      for (; !stop; ++count, ++total_writes) {
        const std::string id = absl::StrCat("1/", writer, "-", count);
        while (!client.Put(absl::StrCat("k", writer), id, absl::Milliseconds(300), id).ok()) {
        }
      }
    });
  }
  const auto await_more_writes = [&](int additional_writes) {
    const absl::Time deadline = absl::Now() + kFailoverTimeout;
    const int target = total_writes + additional_writes;
    while (total_writes < target && absl::Now() < deadline) absl::SleepFor(absl::Milliseconds(5));
    return total_writes >= target;
  };
  EXPECT_TRUE(await_more_writes(400));
  for (int i = 0; i < 3; ++i) {
    const int leader = cluster.Leader();
    cluster.KillNode(leader);
    EXPECT_TRUE(await_more_writes(400));
    cluster.StartNode(leader);
    EXPECT_TRUE(await_more_writes(400));
  }
  stop = true;
  for (std::thread& writer : writers) writer.join();

  Client client(cluster.balancer_address());
  for (int writer = 0; writer < kFailoverWriters; ++writer) {
    etcdserverpb::RangeResponse response;
    ASSERT_TRUE(
        client.Get(absl::StrCat("k", writer), Read::kLinearizable, absl::Seconds(5), &response)
            .ok());
    ASSERT_EQ(response.kvs_size(), 1);
    EXPECT_EQ(response.kvs(0).version(), writes_per_writer[static_cast<size_t>(writer)]);
  }
}

TEST(FailoverTest, WritesAreAppliedOnceWhileTokensExpireAndLeadersCrash) {
  Cluster cluster({.security = kExpiringTokens});
  WriteLoad load(cluster.endpoint(), kFailoverWriters);
  ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  for (const absl::Time end = absl::Now() + 2 * kShortTokenTtl; absl::Now() < end;) {
    int leader = 0;
    ASSERT_TRUE(testing::Await(kFailoverTimeout, [&] { return (leader = cluster.Leader()) != 0; }));
    cluster.KillNode(leader);
    cluster.StartNode(leader);
    ASSERT_TRUE(load.AwaitMoreWrites(WritesPerPhase(), kFailoverTimeout));
  }
  load.Stop();
  EXPECT_THAT(load.Verify(cluster.endpoint()), IsEmpty());
}

// Makes the balancer retry `write` after kShortTokenTtl. The leader sends the first attempt to its
// paused followers and dies. The followers then choose that attempt.
grpc::Status WriteAcrossOutage(Cluster& cluster,
                               const std::function<grpc::Status(Client&)>& write) {
  EXPECT_TRUE(cluster.AwaitAllReady(kFailoverTimeout));
  const int leader = cluster.Leader();
  const int followers[] = {leader % 3 + 1, (leader + 1) % 3 + 1};
  Client client(cluster.endpoint());
  EXPECT_TRUE(client.Put("opens a session", "", kFailoverTimeout).ok());
  for (const int follower : followers) cluster.process(follower).Signal(SIGSTOP);
  std::future<grpc::Status> status = std::async(std::launch::async, write, std::ref(client));
  status.wait_for(absl::ToChronoSeconds(kShortTokenTtl));
  cluster.KillNode(leader);
  for (const int follower : followers) cluster.process(follower).Signal(SIGCONT);
  return status.get();
}

TEST(FailoverTest, WriteSucceedsOnceIfItsTokenExpiresBetweenAttempts) {
  Cluster cluster({.security = kExpiringTokens});
  const grpc::Status status = WriteAcrossOutage(
      cluster, [](Client& client) { return client.Put("k", "v", kFailoverTimeout); });
  EXPECT_TRUE(status.ok()) << status.error_message();
  etcdserverpb::RangeResponse response;
  ASSERT_TRUE(
      Client(cluster.endpoint()).Get("k", Read::kLinearizable, kFailoverTimeout, &response).ok());
  EXPECT_EQ(response.kvs().empty() ? 0 : response.kvs(0).version(), 1);
}

TEST(FailoverTest, RetriedWriteReturnsItsStoredError) {
  Cluster cluster({});
  const grpc::Status status = WriteAcrossOutage(
      cluster, [](Client& client) { return client.LeaseRevoke(/*id=*/1, kFailoverTimeout); });
  EXPECT_EQ(status.error_message(), "etcdserver: requested lease not found");
}

// Matches the errors that are expected when only one of three voters is running. The balancer holds
// a call until shortly before its deadline and then reports how many voters are missing.
::testing::Matcher<const std::string&> IsNoQuorumError(bool through_balancer) {
  if (through_balancer) return HasSubstr("no quorum: 2 of 3 voters are unavailable");
  return AnyOf(HasSubstr("no leader"), HasSubstr("request timed out"));
}

class NoQuorumTest : public ::testing::TestWithParam<bool> {};

// Runs once through the balancer and once directly against the surviving node.
TEST_P(NoQuorumTest, OnlySerializableReadsSucceed) {
  Cluster cluster({});
  const bool through_balancer = GetParam();
  ASSERT_TRUE(Client(cluster.balancer_address()).Put("k", "v", absl::Seconds(5)).ok());
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kFailoverTimeout));
  const int survivor = cluster.Leader() % cluster.size() + 1;
  for (int node = 1; node <= cluster.size(); ++node) {
    if (node != survivor) cluster.KillNode(node);
  }
  Client client(through_balancer ? cluster.balancer_address() : cluster.node_address(survivor));

  constexpr absl::Duration kClientTimeout = absl::Seconds(4);
  etcdserverpb::RangeResponse response;
  const grpc::Status write_status = client.Put("k", "w", kClientTimeout);
  EXPECT_EQ(write_status.error_code(), grpc::StatusCode::UNAVAILABLE)
      << write_status.error_message();
  EXPECT_THAT(write_status.error_message(), IsNoQuorumError(through_balancer));
  const grpc::Status read_status = client.Get("k", Read::kLinearizable, kClientTimeout, &response);
  EXPECT_EQ(read_status.error_code(), grpc::StatusCode::UNAVAILABLE) << read_status.error_message();
  EXPECT_THAT(read_status.error_message(), IsNoQuorumError(through_balancer));

  response.Clear();
  const grpc::Status serializable_status =
      client.Get("k", Read::kSerializable, kClientTimeout, &response);
  EXPECT_TRUE(serializable_status.ok()) << serializable_status.error_message();
  ASSERT_EQ(response.kvs_size(), 1);
  EXPECT_EQ(response.kvs(0).value(), "v");
}

INSTANTIATE_TEST_SUITE_P(Endpoints, NoQuorumTest, ::testing::Bool(), [](const auto& parameter) {
  return parameter.param ? "Balancer" : "Node";
});

// All members crash, and all but one restart. The restarted members never connect to the dead
// member and know about it only from the cluster configuration. `synodctl doctor` must still report
// the dead member.
TEST(DoctorTest, ReportsDeadMemberAfterOthersRestart) {
  Cluster cluster({});
  const auto run_doctor = [&] {
    return testing::RunToCompletion(
        {.argv = {Program("synodctl"), "--endpoints", cluster.node_address(1), "doctor"}},
        absl::Seconds(30));
  };
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kFailoverTimeout));
  EXPECT_TRUE(testing::Await(kFailoverTimeout, [&] { return run_doctor().exit_code == 0; }));
  for (int node = 1; node <= cluster.size(); ++node) cluster.KillNode(node);
  for (const int node : {1, 2}) cluster.StartNode(node);
  ASSERT_TRUE(cluster.AwaitServing(kFailoverTimeout));
  const testing::ProcessResult unhealthy_result = run_doctor();
  EXPECT_EQ(unhealthy_result.exit_code, 5) << unhealthy_result.output;
  EXPECT_THAT(unhealthy_result.output, ::testing::HasSubstr("n3 down"));
}

}  // namespace
}  // namespace synod::e2e
