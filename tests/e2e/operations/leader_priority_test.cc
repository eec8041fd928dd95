// Tests --leader-priority on real processes.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <csignal>

#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/write_load.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

// Tier: default
TEST(LeaderPriorityTest, PreferredMemberLeadsAgainAfterOutageWithoutFailedWrite) {
  Cluster cluster(
      {.node_flags = {"--leader-priority=n1=0,n3=2"}, .security = {.tls = true, .auth = true}});
  const auto awaits_leader = [&](int node) {
    return testing::Await(absl::Minutes(1), [&] { return cluster.Leader() == node; });
  };
  ASSERT_TRUE(awaits_leader(3));
  WriteLoad load(cluster.endpoint(), /*writers=*/2, /*write_timeout=*/absl::Seconds(30));
  ASSERT_TRUE(load.AwaitMoreWrites(20, kTimeout));

  // To its peers, a frozen member looks like a partitioned one.
  cluster.process(3).Signal(SIGSTOP);
  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return cluster.Metric(2, "etcd_server_is_leader") == 1; }));
  cluster.process(3).Signal(SIGCONT);
  ASSERT_TRUE(
      testing::Await(kTimeout, [&] { return cluster.Metric(3, "etcd_server_is_leader") == 0; }));
  EXPECT_TRUE(awaits_leader(3));
  EXPECT_THAT(cluster.LogOf(2), ::testing::HasSubstr("to a voter with a higher priority"));

  ASSERT_TRUE(load.AwaitMoreWrites(20, kTimeout));
  load.Stop();
  EXPECT_THAT(load.Errors(), ::testing::IsEmpty());
  EXPECT_THAT(load.Verify(cluster.endpoint()), ::testing::IsEmpty());
}

}  // namespace
}  // namespace synod::e2e
