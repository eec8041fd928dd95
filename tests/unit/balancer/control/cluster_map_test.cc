#include "balancer/control/core/cluster_map.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/unit/balancer/control/observed_for_tests.h"

namespace synod::balancer {
namespace {

using ::testing::ElementsAre;
using ::testing::SizeIs;

TEST(ClusterMapTest, LearnsClusterMembersAndLeaderFromOneNode) {
  ClusterMap map;
  map.Update({{AddressOfNode(1), ReachableBackend(MakeNodeView(1))}}, {AddressOfNode(1)});
  EXPECT_EQ(map.cluster_id(), kClusterId);
  EXPECT_THAT(map.members(), SizeIs(3));
  EXPECT_EQ(map.leader_id(), 2);
}

TEST(ClusterMapTest, HighestBallotWins) {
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

TEST(ClusterMapTest, UsesMembersOfHighestConfigurationVersion) {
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

// Returns node `id` of a `count`-member cluster as observed by a balancer without credentials.
ObservedBackend RestrictedNode(uint64_t id, size_t count, uint64_t configuration_version) {
  NodeView view = MakeNodeView(id);
  view.members.clear();
  view.configuration_version = configuration_version;
  if (view.leader_id != id) view.leader_id = 0;
  view.restriction = {.member_count = count};
  return ReachableBackend(view);
}

std::vector<uint64_t> MemberIds(const ClusterMap& map) {
  std::vector<uint64_t> ids;
  for (const Member& member : map.members()) ids.push_back(member.id);
  return ids;
}

TEST(ClusterMapTest, InfersMembersAndLeaderFromRestrictedViews) {
  ClusterMap map;
  ObservedBackends observed = {{AddressOfNode(1), RestrictedNode(1, 3, 1)},
                               {AddressOfNode(2), RestrictedNode(2, 3, 1)},
                               {AddressOfNode(3), UnreachableBackend()}};
  map.Update(observed, ThreeSeeds());
  EXPECT_THAT(MemberIds(map), ElementsAre(1, 2, 0));
  EXPECT_EQ(map.leader_id(), 2);

  observed[AddressOfNode(3)] = RestrictedNode(3, 3, 1);
  map.Update(observed, ThreeSeeds());
  EXPECT_THAT(MemberIds(map), ElementsAre(1, 2, 3));

  observed[AddressOfNode(3)] = RestrictedNode(4, 3, 3);  // n4 replaces n3 at the same address.
  map.Update(observed, ThreeSeeds());
  EXPECT_THAT(MemberIds(map), ElementsAre(1, 2, 4));
}

TEST(ClusterMapTest, KeepsDiscoveredMembersWhenViewsBecomeRestricted) {
  ClusterMap map;
  const std::vector<std::string> seeds = {AddressOfNode(1)};
  ObservedBackends observed = ThreeNodes();
  map.Update(observed, seeds);
  for (uint64_t id = 1; id <= 3; ++id) observed[AddressOfNode(id)] = RestrictedNode(id, 4, 2);
  map.Update(observed, seeds);
  EXPECT_THAT(AddressesToMonitor(map, observed, seeds), SizeIs(3));

  for (uint64_t id = 1; id <= 2; ++id) observed[AddressOfNode(id)] = RestrictedNode(id, 2, 4);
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

// Simulates two clusters that were bootstrapped with the same flags, so only their UUIDs differ.
class ClusterSelectionTest : public ::testing::Test {
 protected:
  void Report(uint64_t node, ClusterUuid uuid) {
    observed_[AddressOfNode(node)] = ReachableBackend(MakeNodeView(node));
    observed_[AddressOfNode(node)].view->cluster_uuid = uuid;
  }
  void MarkUnreachable(uint64_t node) { observed_[AddressOfNode(node)] = UnreachableBackend(); }
  ClusterUuid ServedUuid() {
    map_.Update(observed_, seeds_);
    return map_.uuid();
  }

  ClusterMap map_;
  ObservedBackends observed_;
  std::vector<std::string> seeds_ = ThreeSeeds();
};

TEST_F(ClusterSelectionTest, WaitsForMajorityOfSeedsBeforeSelectingCluster) {
  Report(1, kOtherUuid);
  EXPECT_FALSE(ServedUuid());
  Report(2, kUuid);
  EXPECT_FALSE(ServedUuid());
  Report(3, kUuid);
  EXPECT_EQ(ServedUuid(), kUuid);
}

TEST_F(ClusterSelectionTest, ServesMinorityUntilAnotherClusterAppears) {
  Report(1, kOtherUuid);
  MarkUnreachable(2);
  MarkUnreachable(3);
  EXPECT_EQ(ServedUuid(), kOtherUuid);
  Report(2, kUuid);
  EXPECT_FALSE(ServedUuid());
  MarkUnreachable(2);
  EXPECT_FALSE(ServedUuid()) << "a failure does not resolve the conflict";
  map_.Adopt(kOtherUuid);
  EXPECT_EQ(ServedUuid(), kOtherUuid);
}

TEST_F(ClusterSelectionTest, DoesNotSwitchClusterWhenOnlyReachableSeedChanges) {
  Report(1, kUuid);
  MarkUnreachable(2);
  MarkUnreachable(3);
  EXPECT_EQ(ServedUuid(), kUuid);
  Report(1, kOtherUuid);
  EXPECT_FALSE(ServedUuid());
}

TEST_F(ClusterSelectionTest, KeepsPinnedClusterWhenMinorityIsReplaced) {
  observed_ = ThreeNodes();
  EXPECT_EQ(ServedUuid(), kUuid);
  Report(1, kOtherUuid);
  NodeView& replaced_view = *observed_[AddressOfNode(1)].view;
  replaced_view.configuration_version = 99;
  replaced_view.members = {MakeMember(1)};
  replaced_view.leader_ballot = {99, 1};
  replaced_view.leader_id = 1;
  MarkUnreachable(2);
  Report(3, ClusterUuid());
  EXPECT_EQ(ServedUuid(), kUuid);
  EXPECT_EQ(map_.leader_id(), 2);
  EXPECT_THAT(map_.members(), SizeIs(3));
}

TEST_F(ClusterSelectionTest, MajorityIsBasedOnMembersOnceClusterIsPinned) {
  seeds_ = {AddressOfNode(1)};
  observed_ = ThreeNodes();
  EXPECT_EQ(ServedUuid(), kUuid);
  Report(1, kOtherUuid);
  EXPECT_EQ(ServedUuid(), kUuid);
}

TEST_F(ClusterSelectionTest, AdoptsClusterReportedByMajorityOfMemberAddresses) {
  observed_ = ThreeNodes();
  EXPECT_EQ(ServedUuid(), kUuid);
  for (const uint64_t node : {1, 2}) {
    Report(node, kOtherUuid);
    observed_[AddressOfNode(node)].view->leader_id = 1;
    observed_[AddressOfNode(node)].view->leader_ballot = {1, 1};
  }
  EXPECT_EQ(ServedUuid(), kOtherUuid);
  EXPECT_EQ(map_.leader_id(), 1) << "the higher ballot of the previous cluster is discarded";
}

TEST_F(ClusterSelectionTest, AdoptsClusterReportedBySeedsWithUnadvertisedAddresses) {
  seeds_ = {"a:1", "b:1"};
  observed_ = {{"a:1", ReachableBackend(MakeNodeView(1))},
               {"b:1", ReachableBackend(MakeNodeView(2))}};
  EXPECT_EQ(ServedUuid(), kUuid);
  for (auto& [address, backend] : observed_) backend.view->cluster_uuid = kOtherUuid;
  EXPECT_EQ(ServedUuid(), kOtherUuid);
}

TEST_F(ClusterSelectionTest, StaleRestrictedViewDoesNotLowerRequiredMajority) {
  observed_ = ThreeNodes();
  for (auto& [address, backend] : observed_) {
    backend.view->members.clear();
    backend.view->configuration_version = 9;
    backend.view->restriction = {.non_voting = false, .member_count = 3};
  }
  EXPECT_EQ(ServedUuid(), kUuid);
  MarkUnreachable(2);
  MarkUnreachable(3);
  NodeView& replaying_view = *observed_[AddressOfNode(1)].view;
  replaying_view.configuration_version = 1;
  replaying_view.restriction->member_count = 1;
  EXPECT_EQ(ServedUuid(), kUuid);
  Report(1, kOtherUuid);
  EXPECT_EQ(ServedUuid(), kUuid);
}

TEST_F(ClusterSelectionTest, CountsSharedAddressOnce) {
  observed_ = ThreeNodes();
  for (auto& [address, backend] : observed_) {
    for (Member& member : backend.view->members) member.client_addresses = {AddressOfNode(1)};
  }
  EXPECT_EQ(ServedUuid(), kUuid);
  Report(1, kOtherUuid);
  MarkUnreachable(2);
  MarkUnreachable(3);
  EXPECT_EQ(ServedUuid(), kUuid);
}

class AddressOfTest : public ::testing::Test {
 protected:
  std::optional<std::string> Address(const Member& member) {
    map_.Update(observed_, {"seed:1"});
    return SelectMemberAddress(map_, member, observed_, {"seed:1"});
  }

  ClusterMap map_;
  ObservedBackends observed_{{"seed:1", ReachableBackend(MakeNodeView(1))}};
};

TEST_F(AddressOfTest, PrefersSeedOverAdvertisedAddress) {
  EXPECT_EQ(Address(MakeMember(1)), "seed:1");
  EXPECT_EQ(Address(MakeMember(2)), AddressOfNode(2));
  Member member_without_address = MakeMember(3);
  member_without_address.client_addresses.clear();
  EXPECT_EQ(Address(member_without_address), std::nullopt);
}

TEST_F(AddressOfTest, IgnoresSeedOfAnotherCluster) {
  Address(MakeMember(1));
  observed_["seed:1"].view->cluster_uuid = kOtherUuid;
  EXPECT_EQ(Address(MakeMember(1)), AddressOfNode(1));
}

TEST_F(AddressOfTest, PrefersConnectedAddressOverDisconnectedSeed) {
  Address(MakeMember(1));
  observed_["seed:1"].connected = false;
  EXPECT_EQ(Address(MakeMember(1)), "seed:1");
  observed_[AddressOfNode(1)] = ReachableBackend(MakeNodeView(1));
  EXPECT_EQ(Address(MakeMember(1)), AddressOfNode(1));
}

TEST(AddressesToMonitorTest, IncludesSeedsAndMembersWithoutConnectedSeed) {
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
