#include "services/replication/cluster/membership/cluster_identity.h"

#include <gtest/gtest.h>

#include <utility>
#include <vector>

#include "tests/support/manual_clock.h"

namespace synod::cluster {
namespace {

class ClusterIdentityTest : public ::testing::Test {
 protected:
  using Verdict = ClusterIdentity::Verdict;

  // The node under test is member 1. An incarnation is an ID that a member's log receives when it
  // is created. In this cluster, member N has incarnation N. A second, foreign cluster uses the
  // same member IDs, but its member N has incarnation 100 + N. A PeerIdentity is written as
  // {cluster UUID, the peer's incarnation, member 1's incarnation as known to the peer}.
  ClusterIdentity::Options BootstrapOptions(uint64_t member_count) const {
    ClusterIdentity::Options options{.incarnation = 1};
    for (uint64_t id = 1; id <= member_count; ++id) options.bootstrap_members.insert(NodeId(id));
    return options;
  }
  static paxos::Configuration MakeConfiguration(uint64_t count, ClusterUuid uuid) {
    std::vector<paxos::ConfigMember> members;
    for (uint64_t id = 1; id <= count; ++id) members.push_back({NodeId(id), true, id, ""});
    return paxos::Configuration(std::move(members), uuid);
  }

  testing::ManualClock clock_;
  const ClusterUuid uuid_ = ClusterUuid::Generate(clock_.Wall());
  const PeerIdentity foreign_peer_{ClusterUuid::Generate(clock_.Wall()), 102, 101};
};

TEST_F(ClusterIdentityTest, ClusterIsNewOnlyForProcessThatBootstrappedIt) {
  ClusterIdentity founder(BootstrapOptions(3), &clock_);
  EXPECT_FALSE(founder.IsNewCluster());
  ASSERT_TRUE(founder.Update(MakeConfiguration(3, uuid_)).ok());
  EXPECT_TRUE(founder.IsNewCluster());
  EXPECT_FALSE(ClusterIdentity({.uuid = uuid_}, &clock_).IsNewCluster());
  clock_.Advance(ClusterIdentity::kNewClusterPeriod);
  EXPECT_FALSE(founder.IsNewCluster());
}

TEST_F(ClusterIdentityTest, BootstrapMembersAcceptEachOtherBeforeUuidIsKnown) {
  const ClusterIdentity identity(BootstrapOptions(3), &clock_);
  EXPECT_EQ(identity.Check(NodeId(2), {{}, 2, 0}), Verdict::kSameCluster);
  EXPECT_EQ(identity.Check(NodeId(2), {uuid_, 2, 1}), Verdict::kSameCluster);
}

TEST_F(ClusterIdentityTest, PeerWithoutUuidIsIdentifiedByIncarnation) {
  ClusterIdentity identity(BootstrapOptions(3), &clock_);
  ASSERT_TRUE(identity.Update(MakeConfiguration(3, uuid_)).ok());
  EXPECT_EQ(identity.Check(NodeId(2), {{}, 2, 0}), Verdict::kSameCluster);
  EXPECT_EQ(identity.Check(NodeId(2), {{}, 102, 0}), Verdict::kOtherCluster);
  EXPECT_EQ(identity.Check(NodeId(2), {{}, 102, 101}), Verdict::kOtherCluster);
}

TEST_F(ClusterIdentityTest, WipedBootstrapMemberStops) {
  EXPECT_EQ(ClusterIdentity(BootstrapOptions(3), &clock_).Check(NodeId(2), foreign_peer_),
            Verdict::kWiped);
  EXPECT_EQ(ClusterIdentity(BootstrapOptions(1), &clock_).Check(NodeId(2), foreign_peer_),
            Verdict::kDuplicateCluster);
}

TEST_F(ClusterIdentityTest, MemberOfTwoClustersStopsOnlyWhileItsClusterIsNew) {
  ClusterIdentity identity(BootstrapOptions(1), &clock_);
  ASSERT_TRUE(identity.Update(MakeConfiguration(1, uuid_)).ok());
  EXPECT_EQ(identity.Check(NodeId(2), foreign_peer_), Verdict::kDuplicateCluster);
  EXPECT_EQ(identity.Check(NodeId(2), {foreign_peer_.cluster_uuid, 102, 0}), Verdict::kOtherCluster)
      << "the other cluster has removed this member";
  clock_.Advance(ClusterIdentity::kNewClusterPeriod);
  EXPECT_EQ(identity.Check(NodeId(2), foreign_peer_), Verdict::kOtherCluster);
}

TEST_F(ClusterIdentityTest, PeerWithStaleDataDirDoesNotStopNewCluster) {
  ClusterIdentity cluster_with_initial_members(BootstrapOptions(3), &clock_);
  ASSERT_TRUE(cluster_with_initial_members.Update(MakeConfiguration(3, uuid_)).ok());
  EXPECT_EQ(cluster_with_initial_members.Check(NodeId(2), foreign_peer_), Verdict::kOtherCluster);

  ClusterIdentity grown_cluster(BootstrapOptions(1), &clock_);
  ASSERT_TRUE(grown_cluster.Update(MakeConfiguration(3, uuid_)).ok());
  EXPECT_EQ(grown_cluster.Check(NodeId(4), foreign_peer_), Verdict::kOtherCluster);
}

TEST_F(ClusterIdentityTest, RecoveredMemberIsNotStoppedBeforeItKnowsItsMembers) {
  const ClusterIdentity identity({.uuid = uuid_, .incarnation = 1}, &clock_);
  EXPECT_EQ(identity.Check(NodeId(2), foreign_peer_), Verdict::kOtherCluster);
}

TEST_F(ClusterIdentityTest, MemberRestoredFromBackupIsNeverStoppedByForeignPeer) {
  ClusterIdentity::Options options = BootstrapOptions(1);
  options.restored = true;
  ClusterIdentity identity(options, &clock_);
  EXPECT_EQ(identity.Check(NodeId(2), foreign_peer_), Verdict::kOtherCluster);
  EXPECT_FALSE(identity.ShouldTrustRemovalReport());
  ASSERT_TRUE(identity.Update(MakeConfiguration(1, uuid_)).ok());
  EXPECT_EQ(identity.Check(NodeId(2), foreign_peer_), Verdict::kOtherCluster);
  EXPECT_TRUE(identity.ShouldTrustRemovalReport());
}

TEST_F(ClusterIdentityTest, ReportsNoIncarnationForRemovedMember) {
  ClusterIdentity identity(BootstrapOptions(3), &clock_);
  ASSERT_TRUE(identity.Update(MakeConfiguration(3, uuid_)).ok());
  EXPECT_EQ(identity.IdentityFor(NodeId(3)).receiver_incarnation, 3u);
  ASSERT_TRUE(identity.Update(MakeConfiguration(2, uuid_)).ok());
  EXPECT_EQ(identity.IdentityFor(NodeId(3)).receiver_incarnation, 0u);
}

TEST_F(ClusterIdentityTest, UuidIsImmutable) {
  ClusterIdentity identity({.uuid = uuid_}, &clock_);
  EXPECT_TRUE(identity.Update(MakeConfiguration(3, {})).ok())
      << "log replay may apply a configuration that predates the UUID";
  EXPECT_TRUE(absl::IsDataLoss(identity.Update(MakeConfiguration(3, foreign_peer_.cluster_uuid))));
  EXPECT_EQ(identity.uuid(), uuid_);
}

}  // namespace
}  // namespace synod::cluster
