// Tests members that cannot read their logs at startup, although no stored byte is damaged.
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

class ReadErrorsTest : public ::testing::Test {
 protected:
  static constexpr int kKeys = 100;

  static void WriteKeysAndKill(Cluster& cluster) {
    Client client(cluster.endpoint());
    for (int i = 0; i < kKeys; ++i)
      ASSERT_EQ(CodeAndMessage(client.Put(absl::StrCat("key", i), "value", kTimeout)), "0 ");
    for (const int node : cluster.members()) cluster.KillNode(node);
  }

  static bool AwaitLogText(const Cluster& cluster, int node, const std::string& text) {
    return testing::Await(kTimeout, [&] { return absl::StrContains(cluster.LogOf(node), text); });
  }

  static void ExpectAllKeys(const Cluster& cluster) {
    ASSERT_TRUE(cluster.AwaitServing(kTimeout));
    etcdserverpb::RangeResponse keys;
    Client client(cluster.endpoint());
    ASSERT_EQ(CodeAndMessage(client.List("key", Read::kLinearizable, kTimeout, &keys)), "0 ");
    EXPECT_EQ(keys.kvs_size(), kKeys);
  }
};

TEST_F(ReadErrorsTest, OutageOnAllMembersLosesNoKey) {
  Cluster cluster({.allow_sync_delays = true});
  ASSERT_NO_FATAL_FAILURE(WriteKeysAndKill(cluster));
  for (const int node : cluster.members()) {
    cluster.SetDiskFault(node, "fail read segment-0000000000000001");
    cluster.StartNode(node);
  }
  for (const int node : cluster.members())
    ASSERT_TRUE(AwaitLogText(cluster, node, "the log is damaged"));
  for (const int node : cluster.members()) cluster.SetDiskFault(node, "");
  // A member exits when its records are readable again, unless its peers have repaired it.
  for (const int node : {1, 2}) EXPECT_EQ(cluster.process(node).WaitForExit(kTimeout), 1);
  for (const int node : {1, 2}) cluster.StartNode(node);
  ExpectAllKeys(cluster);
}

TEST_F(ReadErrorsTest, SingleMemberServesEveryKeyAfterErrorAndRestart) {
  Cluster cluster({.nodes = 1, .allow_sync_delays = true});
  ASSERT_NO_FATAL_FAILURE(WriteKeysAndKill(cluster));
  cluster.SetDiskFault(1, "fail read segment-0000000000000001");
  cluster.StartNode(1);
  ASSERT_TRUE(AwaitLogText(cluster, 1, "the log is damaged"));
  cluster.KillNode(1);
  cluster.SetDiskFault(1, "");
  cluster.StartNode(1);
  ExpectAllKeys(cluster);
}

TEST_F(ReadErrorsTest, PeersRepairPermanentlyUnreadableSegment) {
  Cluster cluster({.allow_sync_delays = true});
  ASSERT_NO_FATAL_FAILURE(WriteKeysAndKill(cluster));
  cluster.SetDiskFault(1, "fail read segment-0000000000000001");
  for (const int node : cluster.members()) cluster.StartNode(node);
  ASSERT_TRUE(AwaitLogText(cluster, 1, "repaired the log"));
  cluster.KillNode(2);
  ExpectAllKeys(cluster);
}

}  // namespace
}  // namespace synod::e2e
