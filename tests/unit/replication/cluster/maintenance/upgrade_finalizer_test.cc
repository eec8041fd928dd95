#include "services/replication/cluster/maintenance/upgrade_finalizer.h"

#include <gtest/gtest.h>

#include <vector>

namespace synod::cluster {
namespace {

const kv::ClusterVersionRange kUpgraded = kv::kSupportedClusterVersions;
const kv::ClusterVersionRange kOutdated{1, kv::kNewestClusterVersion - 1};
constexpr kv::ClusterVersionRange kUnreachable{};

class FinalizationTimerTest : public ::testing::Test {
 protected:
  // Updates the timer for a cluster with an upgraded voter and a learner that supports `learner`.
  bool IsDueAt(int hour, kv::ClusterVersionRange learner) {
    const std::vector<Member> members = {{NodeId(1), "n1", {}, {}, false, kUpgraded},
                                         {NodeId(2), "n2", {}, {}, true, learner}};
    return timer_.Update(CheckUpgradeReadiness(members), is_new_cluster_,
                         MonotonicTime::FromOrigin(absl::Hours(hour)));
  }

  FinalizationTimer timer_{absl::Hours(10)};
  bool is_new_cluster_ = false;
};

TEST_F(FinalizationTimerTest, DelayStartsWhenLastMemberIsUpgraded) {
  EXPECT_FALSE(IsDueAt(0, kUnreachable));
  EXPECT_FALSE(IsDueAt(20, kUpgraded));
  EXPECT_FALSE(IsDueAt(29, kUpgraded));
  EXPECT_TRUE(IsDueAt(30, kUpgraded));
}

TEST_F(FinalizationTimerTest, RollbackRestartsDelay) {
  EXPECT_FALSE(IsDueAt(0, kUpgraded));
  EXPECT_FALSE(IsDueAt(10, kOutdated));
  EXPECT_FALSE(IsDueAt(11, kUpgraded));
  EXPECT_TRUE(IsDueAt(21, kUpgraded));
}

TEST_F(FinalizationTimerTest, UnreachableMemberOnlyPostponesFinalization) {
  EXPECT_FALSE(IsDueAt(0, kUpgraded));
  EXPECT_FALSE(IsDueAt(10, kUnreachable));
  EXPECT_TRUE(IsDueAt(11, kUpgraded));
}

TEST_F(FinalizationTimerTest, NewClusterWaitsOnlyForItsMembers) {
  is_new_cluster_ = true;
  EXPECT_FALSE(IsDueAt(0, kUnreachable));
  EXPECT_TRUE(IsDueAt(0, kUpgraded));
}

TEST_F(FinalizationTimerTest, NewClusterWithOlderReleaseWaitsForDelay) {
  is_new_cluster_ = true;
  EXPECT_FALSE(IsDueAt(0, kOutdated));
  EXPECT_FALSE(IsDueAt(0, kUpgraded));
}

TEST_F(FinalizationTimerTest, NeverRaisesToVersionThatThisReleaseDoesNotSupport) {
  is_new_cluster_ = true;
  EXPECT_FALSE(IsDueAt(0, {1, kv::kNewestClusterVersion + 1}));
}

TEST(SupportedVersionsTest, AreKnownOnlyWhileMemberIsConnected) {
  StatusCache cache{NodeStatus()};
  cache.SetMembers(1, {{NodeId(2), "n2", {}, {}}});
  cache.SetPeerMetadata(NodeId(2), {"n2", {}, kUpgraded});
  for (const bool is_up : {true, false}) {
    cache.SetLinkState(NodeId(2), is_up, MonotonicTime());
    EXPECT_EQ(cache.Read(MonotonicTime()).members[0].supported_versions,
              is_up ? kUpgraded : kUnreachable);
  }
}

}  // namespace
}  // namespace synod::cluster
