#include "balancer/control/core/view_builder.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/unit/balancer/control/observed_for_tests.h"

namespace synod::balancer {
namespace {

using enum BackendState;
using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;
using ::testing::SizeIs;

class ViewBuilderTest : public ::testing::Test {
 protected:
  ViewBuilderTest() {
    inputs_.desired.seeds = ThreeSeeds();
    inputs_.observed = ThreeNodes();
    inputs_.now = kNow;
  }

  View Build() {
    inputs_.cluster.Update(inputs_.observed, inputs_.desired.seeds);
    return BuildView(inputs_);
  }
  ObservedBackend& observed(uint64_t id) { return inputs_.observed[AddressOfNode(id)]; }
  static const Backend& FindBackend(const View& view, absl::string_view name) {
    for (const Backend& backend : view.backends) {
      if (backend.name == name || backend.address == name) return backend;
    }
    ADD_FAILURE() << "no backend " << name;
    return view.backends.front();
  }
  static std::vector<std::string> NamesOf(const View& view) {
    std::vector<std::string> names;
    for (const Backend& backend : view.backends) names.push_back(backend.name);
    return names;
  }

  ViewInputs inputs_;
};

TEST_F(ViewBuilderTest, HealthyClusterIsReadyWithLeader) {
  const View view = Build();
  EXPECT_THAT(NamesOf(view), ElementsAre("n1", "n2", "n3"));
  for (const Backend& backend : view.backends) {
    EXPECT_EQ(backend.state, kReady) << backend.reason;
    EXPECT_EQ(backend.role, BackendRole::kVoter);
    EXPECT_EQ(backend.applied_slot, 100);
  }
  ASSERT_TRUE(view.leader_index);
  EXPECT_EQ(view.backends[*view.leader_index].name, "n2");
  EXPECT_EQ(view.leader_ballot_round, 7);
  EXPECT_EQ(view.cluster_id, kClusterId);
}

// A leader is confirmed if a node that is in contact with a quorum reports it as the leader. An
// unconfirmed leader still receives writes, but the balancer does not report it as the leader.
TEST_F(ViewBuilderTest, LeaderIsUnconfirmedWithoutQuorum) {
  EXPECT_EQ(Build().ConfirmedLeader()->name, "n2");
  observed(2).connected = observed(3).connected = false;
  EXPECT_EQ(Build().ConfirmedLeader()->name, "n2") << "n1 may still be in contact with the leader";
  observed(1).view->quorum_contact_age = absl::Seconds(4);
  EXPECT_EQ(Build().ConfirmedLeader(), nullptr);
  observed(1).view->quorum_contact_age = absl::Seconds(1);
  observed(1).view->leader_id = 0;
  const View view = Build();
  EXPECT_EQ(view.ConfirmedLeader(), nullptr);
  ASSERT_TRUE(view.leader_index);
  EXPECT_EQ(view.backends[*view.leader_index].name, "n2");
}

TEST_F(ViewBuilderTest, TakesAlarmsFromMostUpToDateNode) {
  observed(2).view->alarms = {"NOSPACE"};
  observed(2).view->applied_slot = 101;
  EXPECT_THAT(Build().alarms, ElementsAre("NOSPACE"));
  observed(3).view->applied_slot = 102;
  EXPECT_THAT(Build().alarms, SizeIs(0)) << "n3 is ahead of n2 and reports no alarm";
}

TEST_F(ViewBuilderTest, OnlyConnectingBackendsAreMarkedUnreachable) {
  observed(1).unreachable = true;
  EXPECT_FALSE(Build().backends[0].is_unreachable) << "the backend has reconnected";
  observed(1).connected = false;
  EXPECT_TRUE(Build().backends[0].is_unreachable);
  inputs_.desired.drained = {{"n1", {}}};
  EXPECT_EQ(Build().backends[0].StateName(), "down") << "draining must not hide a failure";
}

TEST_F(ViewBuilderTest, DerivesBackendStateAndReason) {
  struct Case {
    const char* name;
    std::function<void(ViewInputs&, ObservedBackend&)> change;
    BackendState state;
    const char* reason;
    bool is_last_resort;  // Whether reads may use the backend if there is no better one.
  };
  const Case cases[] = {
      {"disconnected",
       [](auto&, auto& node) {
         node.connected = false;
         node.error = "cannot be reached: X";
       },
       kConnecting, "cannot be reached: X", false},
      {"unhealthy", [](auto&, auto& node) { node.health = Health::kNotServing; }, kUnhealthy,
       "NOT_SERVING", true},
      {"health unknown", [](auto&, auto& node) { node.health = Health::kUnknown; }, kReady, "",
       false},
      {"partitioned", [](auto&, auto& node) { node.view->quorum_contact_age = absl::Seconds(4); },
       kUnhealthy, "no quorum", true},
      {"stale view", [](auto&, auto& node) { node.view_receive_time = kNow - absl::Seconds(4); },
       kUnhealthy, "no quorum", true},
      {"during an election",
       [](auto&, auto& node) { node.view->quorum_contact_age = absl::Seconds(2); }, kReady, "",
       false},
      {"drained by name", [](auto& inputs, auto&) { inputs.desired.drained = {{"n1", {}}}; },
       kDraining, "administrator", false},
      {"drained by address",
       [](auto& inputs, auto&) { inputs.desired.drained = {{AddressOfNode(1), {}}}; }, kDraining,
       "administrator", false},
      {"ejected", [](auto& inputs, auto&) { inputs.ejected = {AddressOfNode(1)}; }, kEjected,
       "keep failing", false},
      {"ejected and disconnected",
       [](auto& inputs, auto& node) {
         inputs.ejected = {AddressOfNode(1)};
         node.connected = false;
       },
       kConnecting, "not connected", false},
  };
  for (const Case& c : cases) {
    SCOPED_TRACE(c.name);
    inputs_ = ViewInputs();
    inputs_.desired.seeds = ThreeSeeds();
    inputs_.observed = ThreeNodes();
    inputs_.now = kNow;
    Build();  // Populate the cluster map before the change.
    c.change(inputs_, observed(1));
    const View view = Build();
    const Backend& backend = FindBackend(view, "n1");
    EXPECT_EQ(backend.state, c.state);
    EXPECT_THAT(backend.reason, HasSubstr(c.reason));
    EXPECT_EQ(backend.is_last_resort, c.is_last_resort);
    EXPECT_EQ(FindBackend(view, "n2").state, kReady);
  }
}

TEST_F(ViewBuilderTest, ListsSeedsAsBackendsUntilMembersAreKnown) {
  for (uint64_t id = 1; id <= 3; ++id) observed(id) = ObservedBackend();
  observed(2) = UnreachableBackend();
  observed(3).connected = true;
  observed(3).has_cluster_service = false;
  const View view = Build();
  EXPECT_THAT(NamesOf(view), ElementsAre(AddressOfNode(1), AddressOfNode(2), AddressOfNode(3)));
  EXPECT_EQ(view.backends[0].state, kConnecting);
  EXPECT_THAT(view.backends[1].reason, HasSubstr("refused"));
  EXPECT_EQ(view.backends[2].state, kUnhealthy);
  EXPECT_THAT(view.backends[2].reason, HasSubstr("--generic"));
  EXPECT_FALSE(view.leader_index);
}

TEST_F(ViewBuilderTest, AddsDiscoveredMembersAndDropsRemovedOnes) {
  inputs_.desired.seeds = {AddressOfNode(1)};
  inputs_.observed = {{AddressOfNode(1), ReachableBackend(MakeNodeView(1))}};
  EXPECT_THAT(NamesOf(Build()), ElementsAre("n1", "n2", "n3"));
  observed(1).view->configuration_version = 2;
  observed(1).view->members = {MakeMember(1), MakeMember(3), MakeMember(4)};
  const View view = Build();
  EXPECT_THAT(NamesOf(view), ElementsAre("n1", "n3", "n4"));
  EXPECT_FALSE(view.leader_index);  // n2 is gone and no new leader is known.
}

TEST_F(ViewBuilderTest, ReportsNonVotingRole) {
  Member non_voting_member = MakeMember(4);
  non_voting_member.non_voting = true;
  observed(1).view->configuration_version = 2;
  observed(1).view->members.push_back(non_voting_member);
  inputs_.observed[AddressOfNode(4)] = ReachableBackend(MakeNodeView(4));
  const View view = Build();
  EXPECT_EQ(FindBackend(view, "n4").role, BackendRole::kNonVoting);
  EXPECT_EQ(MinActiveBackends(view), 2);
}

TEST_F(ViewBuilderTest, ExcludesNodeOfAnotherClusterAndExplainsWhy) {
  observed(3).view->cluster_uuid = kOtherUuid;
  observed(3).view->members = {MakeMember(3)};
  inputs_.desired.drained = {{AddressOfNode(3), {}}};
  const View view = Build();
  const Backend& foreign_backend = FindBackend(view, AddressOfNode(3));
  EXPECT_EQ(foreign_backend.state, kUnhealthy);
  EXPECT_THAT(foreign_backend.reason,
              HasSubstr(absl::StrCat("belongs to cluster ", kOtherUuid.ToString(), ", not to ",
                                     kUuid.ToString())));
  EXPECT_FALSE(foreign_backend.is_last_resort);

  inputs_.desired.seeds.push_back("10.9.9.9:2379");
  inputs_.observed["10.9.9.9:2379"] = observed(3);
  const View view_with_extra_seed = Build();
  EXPECT_EQ(FindBackend(view_with_extra_seed, "10.9.9.9:2379").role, BackendRole::kNonMember);
  EXPECT_EQ(MinActiveBackends(view_with_extra_seed), 2);
}

TEST_F(ViewBuilderTest, UsesNoBackendWhileSeedsReportDifferentClusters) {
  observed(1).view->cluster_uuid = kOtherUuid;
  observed(3).view->cluster_uuid = ClusterUuid();
  const View view = Build();
  EXPECT_EQ(view.cluster_uuid, "");
  EXPECT_THAT(FindBackend(view, "n2").reason, HasSubstr("the seeds report different clusters"));
  EXPECT_THAT(FindBackend(view, "n3").reason, HasSubstr("has no cluster UUID yet"));
  for (const Backend& backend : view.backends) {
    EXPECT_NE(backend.state, kReady) << backend.name;
    EXPECT_FALSE(backend.is_last_resort) << backend.name;
  }
}

TEST_F(ViewBuilderTest, DeduplicatesAddressesOfOneMember) {
  inputs_.desired.seeds = {"localhost:1", "localhost:2", "localhost:3"};
  inputs_.observed.clear();
  inputs_.observed["localhost:1"] = ReachableBackend(MakeNodeView(1));
  inputs_.observed["localhost:2"] = ReachableBackend(MakeNodeView(2));
  inputs_.observed["localhost:3"] = UnreachableBackend();
  const View view = Build();
  EXPECT_EQ(FindBackend(view, "n1").address, "localhost:1");
  EXPECT_EQ(FindBackend(view, "n3").address, AddressOfNode(3));
  EXPECT_EQ(FindBackend(view, "localhost:3").role, BackendRole::kNonMember);
  EXPECT_EQ(MinActiveBackends(view), 2);
  inputs_.observed["localhost:3"] = ReachableBackend(MakeNodeView(3));
  EXPECT_THAT(Build().backends, SizeIs(3));
}

TEST_F(ViewBuilderTest, TreatsUnreachableSeedAsVoterIfSomeVoterHasNoAddress) {
  observed(3) = UnreachableBackend();
  for (const uint64_t id : {1, 2}) observed(id).view->members[2].client_addresses.clear();
  const View view = Build();
  EXPECT_EQ(FindBackend(view, AddressOfNode(3)).role, BackendRole::kVoter);
  EXPECT_EQ(FindBackend(view, AddressOfNode(3)).state, kConnecting);
  EXPECT_EQ(MinActiveBackends(view), 2);
  inputs_.desired.seeds.push_back("10.9.9.9:2379");
  EXPECT_EQ(FindBackend(Build(), "10.9.9.9:2379").role, BackendRole::kNonMember);
}

TEST_F(ViewBuilderTest, UsesLoadWeightsOnlyForWeightedPolicy) {
  inputs_.load_weights = {{AddressOfNode(1), 500}, {AddressOfNode(2), 1500}};
  EXPECT_EQ(FindBackend(Build(), "n1").weight, std::nullopt);
  inputs_.desired.settings.policy = "weighted";
  EXPECT_EQ(FindBackend(Build(), "n1").weight, 500);
  EXPECT_EQ(FindBackend(Build(), "n3").weight, std::nullopt);
  inputs_.desired.settings.weights = {{"n1", 5}, {AddressOfNode(2), 0}};
  EXPECT_EQ(FindBackend(Build(), "n1").weight, 5);
  EXPECT_EQ(FindBackend(Build(), "n2").weight, 0);
  EXPECT_EQ(FindBackend(Build(), "n3").weight, 1) << "an unlisted backend gets the default weight";
  inputs_.desired.settings.policy = "least_request";
  EXPECT_EQ(FindBackend(Build(), "n1").weight, 5);
}

TEST_F(ViewBuilderTest, BackendWithoutConfiguredWeightGetsWeightOne) {
  inputs_.desired.settings.policy = "weighted";
  for (const uint32_t weight : {0, 5}) {
    inputs_.desired.settings.weights = {{"n1", weight}};
    const View view = Build();
    EXPECT_EQ(FindBackend(view, "n1").weight, weight);
    EXPECT_EQ(FindBackend(view, "n2").weight, 1);
    EXPECT_EQ(FindBackend(view, "n3").weight, 1);
  }
}

TEST_F(ViewBuilderTest, GenericModeUsesEveryReachableSeed) {
  inputs_.generic = true;
  inputs_.observed.clear();
  observed(1).connected = true;  // The health status of this backend is unknown.
  observed(2).connected = true;
  EXPECT_TRUE(BuildView(inputs_).backends[2].is_last_resort) << "it has not been checked yet";
  observed(3).error = "connection refused";
  observed(2).health = Health::kNotServing;
  const View view = BuildView(inputs_);
  EXPECT_EQ(view.backends[0].state, kReady);
  EXPECT_EQ(view.backends[1].state, kUnhealthy);
  EXPECT_FALSE(view.backends[1].is_last_resort);
  EXPECT_EQ(view.backends[2].state, kConnecting);
  EXPECT_FALSE(view.backends[2].is_last_resort);
  EXPECT_TRUE(view.generic);
  observed(3).timed_out = true;
  EXPECT_TRUE(BuildView(inputs_).backends[2].is_last_resort)
      << "calls may succeed even though health checks time out";
}

TEST_F(ViewBuilderTest, RoutingComparisonIgnoresAppliedSlotAndQuorumContactAge) {
  inputs_.stats = {{AddressOfNode(1), std::make_shared<BackendStats>()},
                   {AddressOfNode(2), std::make_shared<BackendStats>()},
                   {AddressOfNode(3), std::make_shared<BackendStats>()}};
  const View before = Build();
  observed(1).view->applied_slot = 101;
  inputs_.now += absl::Milliseconds(500);
  EXPECT_TRUE(HasSameRouting(before, Build()));
  inputs_.desired.settings.policy = "random";
  EXPECT_FALSE(HasSameRouting(before, Build()));
  inputs_.desired.settings = {};
  observed(1).view->alarms = {"STOPPED"};  // Logins must then go to another shard.
  EXPECT_FALSE(HasSameRouting(before, Build()));
  observed(1).view->alarms = {};
  observed(1).health = Health::kNotServing;
  EXPECT_FALSE(HasSameRouting(before, Build()));
}

TEST_F(ViewBuilderTest, BackendNamesReturnsMemberNamesAndAddresses) {
  inputs_.desired.seeds = {AddressOfNode(1)};
  inputs_.observed = {{AddressOfNode(1), ReachableBackend(MakeNodeView(1))}};
  EXPECT_THAT(BackendNames(Build()),
              ElementsAre(AddressOfNode(1), AddressOfNode(2), AddressOfNode(3), "n1", "n2", "n3"));
}

// The balancer must start even if a weight is configured for a node that is down.
TEST_F(ViewBuilderTest, AllowsWeightForMemberWithoutAddress) {
  observed(3) = UnreachableBackend();
  for (const uint64_t id : {1, 2}) observed(id).view->members[2].client_addresses.clear();
  const View view = Build();
  EXPECT_THAT(BackendNames(view), Not(Contains("n3")));
  EXPECT_TRUE(CheckWeightNames({{"n1", 5}, {"n2", 3}, {"n3", 1}}, ValidWeightNames(view)).ok());
  EXPECT_FALSE(CheckWeightNames({{"n4", 1}}, ValidWeightNames(view)).ok());
}

TEST_F(ViewBuilderTest, AssignsZonesByNameOrAddress) {
  inputs_.desired.settings.zone = "a";
  inputs_.desired.settings.backend_zones = {{"n1", "a"}, {AddressOfNode(2), "b"}};
  const View view = Build();
  EXPECT_EQ(view.zone, "a");
  EXPECT_EQ(FindBackend(view, "n1").zone, "a");
  EXPECT_EQ(FindBackend(view, "n2").zone, "b");
  EXPECT_EQ(FindBackend(view, "n3").zone, "");
}

TEST_F(ViewBuilderTest, SetsHashMetadataKeyOnlyIfPolicyUsesIt) {
  EXPECT_EQ(Build().hash_metadata_key, "");
  inputs_.desired.settings.policy = "ring_hash";
  EXPECT_EQ(Build().hash_metadata_key, "x-hash-key");
}

}  // namespace
}  // namespace synod::balancer
