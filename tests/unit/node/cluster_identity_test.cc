#include "services/node/cluster_identity.h"

#include <gtest/gtest.h>

#include <utility>
#include <vector>

#include "tests/support/manual_clock.h"

namespace synod::node {
namespace {

class ClusterIdentityTest : public ::testing::Test {
 protected:
  using Verdict = ClusterIdentity::Verdict;

  // The node under test is member 1. Member N has incarnation N in this cluster and 100 + N in the
  // foreign cluster.
  ClusterIdentity::Options Founder(uint64_t founders) const {
    ClusterIdentity::Options options{.incarnation = 1};
    for (uint64_t id = 1; id <= founders; ++id) options.founders.insert(NodeId(id));
    return options;
  }
  static paxos::Configuration Members(uint64_t count, ClusterUuid uuid) {
    std::vector<paxos::ConfigMember> members;
    for (uint64_t id = 1; id <= count; ++id) members.push_back({NodeId(id), true, id, ""});
    return paxos::Configuration(std::move(members), uuid);
  }

  testing::ManualClock clock_;
  const ClusterUuid uuid_ = ClusterUuid::Generate(clock_.Wall());
  const peers::PeerIdentity foreign_{ClusterUuid::Generate(clock_.Wall()), 102, 101};
};

TEST_F(ClusterIdentityTest, FoundersAcceptEachOtherBeforeUuidIsKnown) {
  const ClusterIdentity identity(Founder(3), &clock_);
  EXPECT_EQ(identity.Check(NodeId(2), {{}, 2, 0}), Verdict::kSameCluster);
  EXPECT_EQ(identity.Check(NodeId(2), {uuid_, 2, 1}), Verdict::kSameCluster);
}

TEST_F(ClusterIdentityTest, PeerWithoutUuidMustMatchListedIncarnation) {
  ClusterIdentity identity(Founder(3), &clock_);
  ASSERT_TRUE(identity.Update(Members(3, uuid_)).ok());
  EXPECT_EQ(identity.Check(NodeId(2), {{}, 2, 0}), Verdict::kSameCluster);
  EXPECT_EQ(identity.Check(NodeId(2), {{}, 102, 0}), Verdict::kOtherCluster);
  EXPECT_EQ(identity.Check(NodeId(2), {{}, 102, 101}), Verdict::kOtherCluster);
}

TEST_F(ClusterIdentityTest, WipedFounderStops) {
  EXPECT_EQ(ClusterIdentity(Founder(3), &clock_).Check(NodeId(2), foreign_), Verdict::kWiped);
  EXPECT_EQ(ClusterIdentity(Founder(1), &clock_).Check(NodeId(2), foreign_),
            Verdict::kDuplicateCluster);
}

TEST_F(ClusterIdentityTest, OnlyNewClusterStopsOnDuplicateFounder) {
  ClusterIdentity identity(Founder(1), &clock_);
  ASSERT_TRUE(identity.Update(Members(1, uuid_)).ok());
  EXPECT_EQ(identity.Check(NodeId(2), foreign_), Verdict::kDuplicateCluster);
  EXPECT_EQ(identity.Check(NodeId(2), {foreign_.cluster_uuid, 102, 0}), Verdict::kOtherCluster)
      << "the other cluster has removed this member";
  clock_.Advance(ClusterIdentity::kNewClusterPeriod);
  EXPECT_EQ(identity.Check(NodeId(2), foreign_), Verdict::kOtherCluster);
}

TEST_F(ClusterIdentityTest, StaleDiskDoesNotStopNewCluster) {
  ClusterIdentity same_members(Founder(3), &clock_);
  ASSERT_TRUE(same_members.Update(Members(3, uuid_)).ok());
  EXPECT_EQ(same_members.Check(NodeId(2), foreign_), Verdict::kOtherCluster);

  ClusterIdentity grown(Founder(1), &clock_);
  ASSERT_TRUE(grown.Update(Members(3, uuid_)).ok());
  EXPECT_EQ(grown.Check(NodeId(4), foreign_), Verdict::kOtherCluster);
}

TEST_F(ClusterIdentityTest, RestoredMemberNeverStops) {
  ClusterIdentity::Options options = Founder(1);
  options.restored = true;
  ClusterIdentity identity(options, &clock_);
  EXPECT_EQ(identity.Check(NodeId(2), foreign_), Verdict::kOtherCluster);
  EXPECT_FALSE(identity.AcceptsRemoval());
  ASSERT_TRUE(identity.Update(Members(1, uuid_)).ok());
  EXPECT_EQ(identity.Check(NodeId(2), foreign_), Verdict::kOtherCluster);
  EXPECT_TRUE(identity.AcceptsRemoval());
}

TEST_F(ClusterIdentityTest, DoesNotListRemovedMember) {
  ClusterIdentity identity(Founder(3), &clock_);
  ASSERT_TRUE(identity.Update(Members(3, uuid_)).ok());
  EXPECT_EQ(identity.IdentityFor(NodeId(3)).receiver_incarnation, 3u);
  ASSERT_TRUE(identity.Update(Members(2, uuid_)).ok());
  EXPECT_EQ(identity.IdentityFor(NodeId(3)).receiver_incarnation, 0u);
}

TEST_F(ClusterIdentityTest, UuidIsImmutable) {
  ClusterIdentity identity({.uuid = uuid_}, &clock_);
  EXPECT_TRUE(identity.Update(Members(3, {})).ok()) << "the log is replayed from its start";
  EXPECT_TRUE(absl::IsDataLoss(identity.Update(Members(3, foreign_.cluster_uuid))));
  EXPECT_EQ(identity.uuid(), uuid_);
}

}  // namespace
}  // namespace synod::node
