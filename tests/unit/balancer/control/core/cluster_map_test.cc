#include "balancer/control/core/cluster_map.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/unit/balancer/control/observed_for_tests.h"

namespace synod::balancer {
namespace {

using ::testing::ElementsAre;
using ::testing::SizeIs;

TEST(ClusterMapTest, LearnsClusterIdMembersAndLeaderFromOneNode) {
  ClusterMap map;
  map.Update({{AddressOfNode(1), ReachableBackend(MakeNodeView(1))}}, {AddressOfNode(1)});
  EXPECT_EQ(map.cluster_id(), kClusterId);
  EXPECT_THAT(map.members(), SizeIs(3));
  EXPECT_EQ(map.leader_id(), 2);
}

TEST(ClusterMapTest, LeaderWithHighestBallotWins) {
  ClusterMap map;
  ObservedBackends observed = ThreeNodes();
  observed[AddressOfNode(3)].view->leader_id = 1;
  observed[AddressOfNode(3)].view->leader_ballot = {8, 1};
  map.Update(observed, ThreeSeeds());
  EXPECT_EQ(map.leader_id(), 1);

  // When n3 becomes unreachable, the stale views of the other nodes must not restore n2 as leader.
  observed[AddressOfNode(3)] = UnreachableBackend();
  map.Update(observed, ThreeSeeds());
  EXPECT_EQ(map.leader_id(), 1);
  EXPECT_EQ(map.leader_ballot().round, 8);
}

TEST(ClusterMapTest, BreaksBallotTiesByNodeIdAndIgnoresLeaderlessViews) {
  ClusterMap map;
  ObservedBackends observed = ThreeNodes();
  observed[AddressOfNode(1)].view->leader_id = 3;
  observed[AddressOfNode(1)].view->leader_ballot = {7, 3};
  observed[AddressOfNode(3)].view->leader_id = 0;
  observed[AddressOfNode(3)].view->leader_ballot = {9, 3};
  map.Update(observed, ThreeSeeds());
  EXPECT_EQ(map.leader_id(), 3);
}

TEST(ClusterMapTest, UsesMemberListWithHighestConfigurationVersion) {
  ClusterMap map;
  ObservedBackends observed = ThreeNodes();
  observed[AddressOfNode(2)].view->configuration_version = 2;
  observed[AddressOfNode(2)].view->members.push_back(MakeMember(4));
  map.Update(observed, ThreeSeeds());
  EXPECT_THAT(map.members(), SizeIs(4));
  observed[AddressOfNode(2)] = UnreachableBackend();
  map.Update(observed, ThreeSeeds());
  EXPECT_THAT(map.members(), SizeIs(4));
}

// Returns node `id` as observed by a balancer that has no credentials. Such a balancer receives a
// restricted view, which includes the number of members but omits the member list.
ObservedBackend NodeWithRestrictedView(uint64_t id, size_t member_count,
                                       uint64_t configuration_version) {
  NodeView view = MakeNodeView(id);
  view.members.clear();
  view.configuration_version = configuration_version;
  if (view.leader_id != id) view.leader_id = 0;
  view.restriction = {.member_count = member_count};
  return ReachableBackend(view);
}

std::vector<uint64_t> MemberIds(const ClusterMap& map) {
  std::vector<uint64_t> ids;
  for (const Member& member : map.members()) ids.push_back(member.id);
  return ids;
}

TEST(ClusterMapTest, InfersMembersAndLeaderFromRestrictedViews) {
  ClusterMap map;
  ObservedBackends observed = {{AddressOfNode(1), NodeWithRestrictedView(1, 3, 1)},
                               {AddressOfNode(2), NodeWithRestrictedView(2, 3, 1)},
                               {AddressOfNode(3), UnreachableBackend()}};
  map.Update(observed, ThreeSeeds());
  EXPECT_THAT(MemberIds(map), ElementsAre(1, 2, 0));  // The third member's ID is still unknown.
  EXPECT_EQ(map.leader_id(), 2);

  observed[AddressOfNode(3)] = NodeWithRestrictedView(3, 3, 1);
  map.Update(observed, ThreeSeeds());
  EXPECT_THAT(MemberIds(map), ElementsAre(1, 2, 3));

  observed[AddressOfNode(3)] =
      NodeWithRestrictedView(4, 3, 3);  // n4 replaces n3 at the same address.
  map.Update(observed, ThreeSeeds());
  EXPECT_THAT(MemberIds(map), ElementsAre(1, 2, 4));
}

TEST(ClusterMapTest, KeepsDiscoveredMembersWhenViewsBecomeRestricted) {
  ClusterMap map;
  const std::vector<std::string> seeds = {AddressOfNode(1)};
  ObservedBackends observed = ThreeNodes();
  map.Update(observed, seeds);
  for (uint64_t id = 1; id <= 3; ++id)
    observed[AddressOfNode(id)] = NodeWithRestrictedView(id, 4, 2);
  map.Update(observed, seeds);
  EXPECT_THAT(AddressesToMonitor(map, observed, seeds), SizeIs(3));

  for (uint64_t id = 1; id <= 2; ++id)
    observed[AddressOfNode(id)] = NodeWithRestrictedView(id, 2, 4);
  observed[AddressOfNode(3)] = UnreachableBackend();
  map.Update(observed, seeds);
  EXPECT_THAT(MemberIds(map), ElementsAre(1, 2));
}

TEST(ClusterMapTest, IgnoresMemberListWithoutVoters) {
  ClusterMap map;
  ObservedBackends observed = ThreeNodes();
  map.Update(observed, ThreeSeeds());
  for (auto& [address, backend] : observed) {
    backend.view->configuration_version = 9;
    backend.view->members.clear();
  }
  map.Update(observed, ThreeSeeds());
  EXPECT_THAT(map.members(), SizeIs(3));
  observed[AddressOfNode(1)].view->members = {MakeMember(5)};
  observed[AddressOfNode(1)].view->members[0].non_voting = true;
  map.Update(observed, ThreeSeeds());
  EXPECT_THAT(map.members(), SizeIs(3));
}

TEST(ClusterMapTest, LaggingNodeDoesNotEraseKnownAddresses) {
  ClusterMap map;
  ObservedBackends observed = ThreeNodes();
  for (Member& member : observed[AddressOfNode(3)].view->members) {
    member.client_addresses.clear();
    member.name.clear();
  }
  map.Update(observed, ThreeSeeds());
  for (const Member& member : map.members()) {
    EXPECT_THAT(member.client_addresses, ElementsAre(AddressOfNode(member.id)));
    EXPECT_EQ(member.name, absl::StrCat("n", member.id));
  }
}

// Tests how the balancer chooses between two clusters. The clusters were bootstrapped with the same
// flags, so they differ only in their UUIDs. The seeds are the addresses given by --backends. Once
// a majority of the seeds report the same UUID, the balancer is pinned to that cluster (see
// cluster_map.h).
class ClusterSelectionTest : public ::testing::Test {
 protected:
  void SetReportedUuid(uint64_t node, ClusterUuid uuid) {
    observed_[AddressOfNode(node)] = ReachableBackend(MakeNodeView(node));
    observed_[AddressOfNode(node)].view->cluster_uuid = uuid;
  }
  void MarkUnreachable(uint64_t node) { observed_[AddressOfNode(node)] = UnreachableBackend(); }
  ClusterUuid SelectedUuid() {
    map_.Update(observed_, seeds_);
    return map_.uuid();
  }

  const ClusterUuid bootstrapped_ = ClusterUuid::Generate(absl::FromUnixSeconds(10));
  const ClusterUuid restored_ = ClusterUuid::GenerateRestored(absl::FromUnixSeconds(20));
  ClusterMap map_;
  ObservedBackends observed_;
  std::vector<std::string> seeds_ = ThreeSeeds();
};

TEST_F(ClusterSelectionTest, WaitsForMajorityOfSeedsBeforeSelectingCluster) {
  SetReportedUuid(1, kOtherUuid);
  EXPECT_FALSE(SelectedUuid());
  SetReportedUuid(2, kUuid);
  EXPECT_FALSE(SelectedUuid());
  SetReportedUuid(3, kUuid);
  EXPECT_EQ(SelectedUuid(), kUuid);
}

TEST_F(ClusterSelectionTest, TrustsSoleReachableSeedUntilAnotherSeedDisagrees) {
  SetReportedUuid(1, kOtherUuid);
  MarkUnreachable(2);
  MarkUnreachable(3);
  EXPECT_EQ(SelectedUuid(), kOtherUuid);
  SetReportedUuid(2, kUuid);
  EXPECT_FALSE(SelectedUuid());
  MarkUnreachable(2);
  EXPECT_FALSE(SelectedUuid())
      << "the conflict must persist even if one of the seeds becomes unreachable";
  map_.Adopt(kOtherUuid);
  EXPECT_EQ(SelectedUuid(), kOtherUuid);
}

TEST_F(ClusterSelectionTest, DoesNotTrustSoleReachableSeedThatFoundedClusterAlone) {
  SetReportedUuid(1, bootstrapped_);
  observed_[AddressOfNode(1)].view->members = {MakeMember(1)};
  MarkUnreachable(2);
  MarkUnreachable(3);
  EXPECT_FALSE(SelectedUuid());
  SetReportedUuid(2, kUuid);
  SetReportedUuid(3, kUuid);
  EXPECT_EQ(SelectedUuid(), kUuid);
}

TEST_F(ClusterSelectionTest, TrustsSoleReachableSeedWhosePeersWereRemoved) {
  SetReportedUuid(1, bootstrapped_);
  observed_[AddressOfNode(1)].view->members = {MakeMember(1)};
  observed_[AddressOfNode(1)].view->configuration_version = 4;
  MarkUnreachable(2);
  MarkUnreachable(3);
  EXPECT_EQ(SelectedUuid(), bootstrapped_);
}

TEST_F(ClusterSelectionTest, TrustsSoleReachableSeedThatWasRecoveredAlone) {
  SetReportedUuid(1, restored_);
  observed_[AddressOfNode(1)].view->members = {MakeMember(1)};
  MarkUnreachable(2);
  MarkUnreachable(3);
  EXPECT_EQ(SelectedUuid(), restored_);
}

TEST_F(ClusterSelectionTest, SelectsNoClusterAfterSoleReachableSeedChangesUuid) {
  SetReportedUuid(1, kUuid);
  MarkUnreachable(2);
  MarkUnreachable(3);
  EXPECT_EQ(SelectedUuid(), kUuid);
  SetReportedUuid(1, kOtherUuid);
  EXPECT_FALSE(SelectedUuid());
}

TEST_F(ClusterSelectionTest, KeepsPinnedClusterWhenMinorityReportsAnotherUuid) {
  observed_ = ThreeNodes();
  EXPECT_EQ(SelectedUuid(), kUuid);
  SetReportedUuid(1, restored_);
  NodeView& other_cluster_view = *observed_[AddressOfNode(1)].view;
  other_cluster_view.configuration_version = 99;
  other_cluster_view.members = {MakeMember(1)};
  other_cluster_view.leader_ballot = {99, 1};
  other_cluster_view.leader_id = 1;
  MarkUnreachable(2);
  SetReportedUuid(3, ClusterUuid());
  EXPECT_EQ(SelectedUuid(), kUuid);
  EXPECT_EQ(map_.leader_id(), 2);
  EXPECT_THAT(map_.members(), SizeIs(3));
}

TEST_F(ClusterSelectionTest, MajorityOfSeedsIsNotEnoughToReplacePinnedCluster) {
  seeds_ = {AddressOfNode(1)};
  observed_ = ThreeNodes();
  EXPECT_EQ(SelectedUuid(), kUuid);
  SetReportedUuid(1, restored_);
  EXPECT_EQ(SelectedUuid(), kUuid);
}

TEST_F(ClusterSelectionTest, AdoptsRestoredClusterReportedByMajorityOfMemberAddresses) {
  observed_ = ThreeNodes();
  EXPECT_EQ(SelectedUuid(), kUuid);
  for (const uint64_t node : {1, 2}) {
    SetReportedUuid(node, restored_);
    observed_[AddressOfNode(node)].view->leader_id = 1;
    observed_[AddressOfNode(node)].view->leader_ballot = {1, 1};
  }
  EXPECT_EQ(SelectedUuid(), restored_);
  EXPECT_EQ(map_.leader_id(), 1) << "the previous cluster's higher ballot must be discarded";
}

TEST_F(ClusterSelectionTest, KeepsClusterWhoseNodesWereWipedUntilTheyAreRestored) {
  observed_ = ThreeNodes();
  EXPECT_EQ(SelectedUuid(), kUuid);
  for (const uint64_t node : {1, 2, 3}) SetReportedUuid(node, bootstrapped_);
  EXPECT_EQ(SelectedUuid(), kUuid);
  for (const uint64_t node : {1, 2, 3}) SetReportedUuid(node, restored_);
  EXPECT_EQ(SelectedUuid(), restored_);
}

TEST_F(ClusterSelectionTest, WipedNodesDoNotReplaceClusterSelectedWithoutMajority) {
  SetReportedUuid(1, kUuid);
  MarkUnreachable(2);
  MarkUnreachable(3);
  EXPECT_EQ(SelectedUuid(), kUuid);
  for (const uint64_t node : {2, 3, 1}) {
    SetReportedUuid(node, bootstrapped_);
    EXPECT_NE(SelectedUuid(), bootstrapped_);
  }
  for (const uint64_t node : {1, 2, 3}) SetReportedUuid(node, restored_);
  EXPECT_EQ(SelectedUuid(), restored_);
}

TEST_F(ClusterSelectionTest, ClusterThatWasRestoredEarlierIsNotSuccessor) {
  EXPECT_FALSE(IsSuccessor(restored_, ClusterUuid::Generate(absl::FromUnixSeconds(30))));
}

TEST_F(ClusterSelectionTest, AdoptsNewClusterEvenIfSeedsAreNotAdvertisedAddresses) {
  seeds_ = {"a:1", "b:1"};
  observed_ = {{"a:1", ReachableBackend(MakeNodeView(1))},
               {"b:1", ReachableBackend(MakeNodeView(2))}};
  EXPECT_EQ(SelectedUuid(), kUuid);
  for (auto& [address, backend] : observed_) backend.view->cluster_uuid = restored_;
  EXPECT_EQ(SelectedUuid(), restored_);
}

TEST_F(ClusterSelectionTest, StaleRestrictedViewDoesNotLowerRequiredMajority) {
  observed_ = ThreeNodes();
  for (auto& [address, backend] : observed_) {
    backend.view->members.clear();
    backend.view->configuration_version = 9;
    backend.view->restriction = {.non_voting = false, .member_count = 3};
  }
  EXPECT_EQ(SelectedUuid(), kUuid);
  MarkUnreachable(2);
  MarkUnreachable(3);
  NodeView& stale_view = *observed_[AddressOfNode(1)].view;
  stale_view.configuration_version = 1;
  stale_view.restriction->member_count = 1;
  EXPECT_EQ(SelectedUuid(), kUuid);
  SetReportedUuid(1, restored_);
  EXPECT_EQ(SelectedUuid(), kUuid);
}

TEST_F(ClusterSelectionTest, SharedAddressCountsOnceTowardMajority) {
  observed_ = ThreeNodes();
  for (auto& [address, backend] : observed_) {
    for (Member& member : backend.view->members) member.client_addresses = {AddressOfNode(1)};
  }
  EXPECT_EQ(SelectedUuid(), kUuid);
  SetReportedUuid(1, restored_);
  MarkUnreachable(2);
  MarkUnreachable(3);
  EXPECT_EQ(SelectedUuid(), kUuid);
}

class AddressOfTest : public ::testing::Test {
 protected:
  std::optional<std::string> SelectAddress(const Member& member) {
    map_.Update(observed_, {"seed:1"});
    return SelectMemberAddress(map_, member, observed_, {"seed:1"});
  }

  ClusterMap map_;
  ObservedBackends observed_{{"seed:1", ReachableBackend(MakeNodeView(1))}};
};

TEST_F(AddressOfTest, PrefersSeedOverAdvertisedAddress) {
  EXPECT_EQ(SelectAddress(MakeMember(1)), "seed:1");
  EXPECT_EQ(SelectAddress(MakeMember(2)), AddressOfNode(2));
  Member member_without_address = MakeMember(3);
  member_without_address.client_addresses.clear();
  EXPECT_EQ(SelectAddress(member_without_address), std::nullopt);
}

TEST_F(AddressOfTest, IgnoresSeedOfAnotherCluster) {
  SelectAddress(MakeMember(1));
  observed_["seed:1"].view->cluster_uuid = kOtherUuid;
  EXPECT_EQ(SelectAddress(MakeMember(1)), AddressOfNode(1));
}

TEST_F(AddressOfTest, PrefersConnectedAddressOverDisconnectedSeed) {
  SelectAddress(MakeMember(1));
  observed_["seed:1"].connected = false;
  EXPECT_EQ(SelectAddress(MakeMember(1)), "seed:1");
  observed_[AddressOfNode(1)] = ReachableBackend(MakeNodeView(1));
  EXPECT_EQ(SelectAddress(MakeMember(1)), AddressOfNode(1));
}

TEST(AddressesToMonitorTest, IncludesMemberAddressUnlessReachableViaSeed) {
  ClusterMap map;
  ObservedBackends observed;
  observed["seed:1"] = ReachableBackend(MakeNodeView(1));
  map.Update(observed, {"seed:1"});
  EXPECT_THAT(AddressesToMonitor(map, observed, {"seed:1"}),
              ElementsAre(AddressOfNode(2), AddressOfNode(3), "seed:1"));
  observed["seed:1"].connected = false;
  EXPECT_THAT(AddressesToMonitor(map, observed, {"seed:1"}),
              ElementsAre(AddressOfNode(1), AddressOfNode(2), AddressOfNode(3), "seed:1"));
}

}  // namespace
}  // namespace synod::balancer
