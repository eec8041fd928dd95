#include "services/replication/cluster/membership/membership_rules.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <utility>

#include "services/replication/cluster/membership/identity.h"
#include "services/replication/cluster/membership/member_attributes.h"
#include "tests/unit/replication/cluster/membership/members.h"

namespace synod::cluster {
namespace {

using paxos::ConfigMember;
using paxos::Configuration;
using ::testing::ElementsAre;
using ::testing::Pair;

constexpr uint64_t kNewMemberId = 0xf00d;

Configuration ConfigurationWithVoters(const std::vector<uint64_t>& ids) {
  std::vector<ConfigMember> members;
  for (const uint64_t id : ids) members.push_back(Voter(id));
  return Configuration(std::move(members));
}

// Returns what the leader (node 1) observes when all members have started and are connected. Every
// non-voting member is caught up and reports 77 as its incarnation (the ID of its log).
ObservedMembers AllHealthy(const Configuration& configuration) {
  ObservedMembers observed;
  observed.self = NodeId(1);
  observed.chosen_through = Slot(10'000);
  for (const ConfigMember& member : configuration.members()) {
    observed.names[member.id] = "n" + std::to_string(member.id.value());
    if (member.id != observed.self) {
      observed.connected.insert(member.id);
      observed.stably_connected.insert(member.id);
    }
    if (!member.voter)
      observed.non_voting_progress[member.id] = {77, observed.chosen_through, true};
  }
  return observed;
}

MemberAttributes AttributesOf(const Configuration& configuration, uint64_t id) {
  const ConfigMember* member = configuration.Find(NodeId(id));
  return member == nullptr ? MemberAttributes() : *MemberAttributes::Parse(member->attributes);
}

TEST(MembershipTest, AttributesRoundTripAndRejectMalformedInput) {
  const MemberAttributes attributes{"n1", {"http://a:1", "http://b:1"}, true};
  const std::string bytes = attributes.Encode();
  const auto parsed = MemberAttributes::Parse(bytes);
  ASSERT_TRUE(parsed.ok());
  EXPECT_EQ(parsed->name, "n1");
  EXPECT_THAT(parsed->peer_urls, ElementsAre("http://a:1", "http://b:1"));
  EXPECT_TRUE(parsed->auto_promote);
  for (size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(MemberAttributes::Parse(bytes.substr(0, size)).ok()) << size;
  }
  EXPECT_FALSE(MemberAttributes::Parse(bytes + "x").ok());
}

TEST(MembershipTest, AllInitialMembersAreVoters) {
  const Identity identity =
      DeriveIdentity("a", *ParseCluster("a=http://a:2,a=http://a:1,b=http://b:1"), "token");
  const Configuration initial_config = InitialConfiguration(identity);
  EXPECT_EQ(initial_config.voters().size(), 2u);
  EXPECT_EQ(FindByPeerUrls(initial_config, {"http://a:2", "http://a:1"}), identity.self);
  EXPECT_EQ(FindByPeerUrls(initial_config, {"http://a:1"}), NodeId());
  EXPECT_EQ(AttributesOf(initial_config, identity.self.value()).name, "a");
  EXPECT_THAT(PeerUrlsOf(paxos::ConfigurationHistory(initial_config)),
              ::testing::Contains(Pair(identity.self, *ParseUrlList("http://a:1,http://a:2"))));
}

TEST(MembershipTest, AddedMemberIsLearnerUntilCaughtUp) {
  const Configuration current = ConfigurationWithVoters({1, 2, 3});
  const NextConfiguration next =
      ApplyChange(current, AddMember{{PeerUrlOf(4)}, false}, AllHealthy(current), kNewMemberId);
  ASSERT_TRUE(next.configuration);
  EXPECT_EQ(next.added_id, NodeId(kNewMemberId));
  EXPECT_FALSE(next.configuration->IsVoter(next.added_id));
  EXPECT_TRUE(AttributesOf(*next.configuration, kNewMemberId).auto_promote);

  ObservedMembers observed = AllHealthy(*next.configuration);
  EXPECT_EQ(FindPromotableMember(*next.configuration, observed), next.added_id);
  observed.non_voting_progress[next.added_id].chosen_through = Slot(5'000);
  EXPECT_EQ(FindPromotableMember(*next.configuration, observed), NodeId())
      << "the learner is far behind";
  observed = AllHealthy(*next.configuration);
  observed.connected.erase(next.added_id);
  EXPECT_EQ(FindPromotableMember(*next.configuration, observed), NodeId())
      << "the learner is not connected";
  observed = AllHealthy(*next.configuration);
  observed.non_voting_progress[next.added_id].incarnation = 0;
  EXPECT_EQ(FindPromotableMember(*next.configuration, observed), NodeId())
      << "the learner's log incarnation is unknown";
}

TEST(MembershipTest, AddsMemberIfConnectedVotersAreQuorumOfLargerCluster) {
  const Configuration current = ConfigurationWithVoters({1, 2, 3, 4, 5});
  const AddMember change{{PeerUrlOf(6)}, false};
  ObservedMembers observed = AllHealthy(current);
  observed.stably_connected.erase(NodeId(5));
  EXPECT_EQ(ApplyChange(current, change, observed, 9).rejection, MemberRejection::kNone);
  observed.stably_connected.erase(NodeId(4));
  EXPECT_EQ(ApplyChange(current, change, observed, 9).rejection, MemberRejection::kUnhealthy);
}

TEST(MembershipTest, QuorumChecksAreOptionalButLastVoterStays) {
  const Configuration current = ConfigurationWithVoters({1, 2, 3});
  ObservedMembers observed = AllHealthy(current);
  observed.stably_connected.erase(NodeId(3));
  for (const bool is_strict : {true, false}) {
    observed.strict_reconfig_check = is_strict;
    const auto expected = is_strict ? MemberRejection::kUnhealthy : MemberRejection::kNone;
    EXPECT_EQ(ApplyChange(current, AddMember{{PeerUrlOf(4)}, false}, observed, 9).rejection,
              expected);
  }
  observed.names.erase(NodeId(3));
  EXPECT_TRUE(ApplyChange(current, RemoveMember{NodeId(2)}, observed, 0).configuration);
  EXPECT_FALSE(ApplyChange(ConfigurationWithVoters({1}), RemoveMember{NodeId(1)}, observed, 0)
                   .configuration);
}

TEST(MembershipTest, ExplicitLearnerIsNotAutoPromoted) {
  const Configuration current = ConfigurationWithVoters({1, 2, 3});
  const NextConfiguration next =
      ApplyChange(current, AddMember{{PeerUrlOf(4)}, true}, AllHealthy(current), kNewMemberId);
  ASSERT_TRUE(next.configuration);
  EXPECT_EQ(FindPromotableMember(*next.configuration, AllHealthy(*next.configuration)), NodeId());
}

TEST(MembershipTest, PromotionRecordsIncarnation) {
  const Configuration current({Voter(1), NonVotingMember(2, true)});
  const NextConfiguration next =
      ApplyChange(current, PromoteMember{NodeId(2)}, AllHealthy(current), kNewMemberId);
  ASSERT_TRUE(next.configuration);
  EXPECT_TRUE(next.configuration->IsVoter(NodeId(2)));
  EXPECT_EQ(next.configuration->Find(NodeId(2))->incarnation, 77u);
  EXPECT_EQ(AttributesOf(*next.configuration, 2).name, "n2");
  EXPECT_FALSE(AttributesOf(*next.configuration, 2).auto_promote);
}

TEST(MembershipTest, UpdateChangesOnlyPeerUrls) {
  const Configuration current({Voter(1), Voter(2), NonVotingMember(3, true)});
  const NextConfiguration next = ApplyChange(current, UpdateMember{NodeId(3), {"http://new:1"}},
                                             AllHealthy(current), kNewMemberId);
  ASSERT_TRUE(next.configuration);
  EXPECT_THAT(AttributesOf(*next.configuration, 3).peer_urls, ElementsAre("http://new:1"));
  EXPECT_TRUE(AttributesOf(*next.configuration, 3).auto_promote);
  EXPECT_EQ(*next.configuration->Find(NodeId(1)), *current.Find(NodeId(1)));
  // A member's own URL does not count as a conflict.
  EXPECT_TRUE(ApplyChange(current, UpdateMember{NodeId(3), {PeerUrlOf(3)}}, AllHealthy(current), 0)
                  .configuration);
}

TEST(MembershipTest, RemoveDropsMember) {
  const Configuration current = ConfigurationWithVoters({1, 2, 3});
  const NextConfiguration next =
      ApplyChange(current, RemoveMember{NodeId(2)}, AllHealthy(current), kNewMemberId);
  ASSERT_TRUE(next.configuration);
  EXPECT_THAT(next.configuration->voters(), ElementsAre(NodeId(1), NodeId(3)));
}

struct RejectionCase {
  const char* name;
  Configuration current;
  MemberChange change;
  MemberRejection rejection;
  void (*inject_fault)(ObservedMembers&) = [](ObservedMembers&) {};
};

TEST(MembershipTest, RejectsSameChangesAsEtcd) {
  const auto node2_down = [](ObservedMembers& observed) {
    observed.connected.erase(NodeId(2));
    observed.stably_connected.erase(NodeId(2));
  };
  const auto node2_reconnected = [](ObservedMembers& observed) {
    observed.stably_connected.erase(NodeId(2));
  };
  const auto others_never_started = [](ObservedMembers& observed) {
    observed.names = {{NodeId(1), "n1"}};
  };
  const Configuration three_voters = ConfigurationWithVoters({1, 2, 3});
  const Configuration config_with_unstarted_voters({Voter(1), Voter(2, ""), Voter(3, "")});
  const Configuration config_with_learner({Voter(1), Voter(2), NonVotingMember(3, false)});
  const RejectionCase cases[] = {
      {"add a member whose URL is already in use", three_voters,
       AddMember{{"http://x:1", PeerUrlOf(2)}, false}, MemberRejection::kPeerUrlExists},
      {"add a member while a voter is down", three_voters, AddMember{{PeerUrlOf(4)}, false},
       MemberRejection::kUnhealthy, node2_down},
      {"add a non-voting member while a voter is down", three_voters,
       AddMember{{PeerUrlOf(4)}, true}, MemberRejection::kUnhealthy, node2_down},
      {"add a member right after a voter has reconnected", three_voters,
       AddMember{{PeerUrlOf(4)}, false}, MemberRejection::kUnhealthy, node2_reconnected},
      {"add a second non-voting member", config_with_learner, AddMember{{PeerUrlOf(4)}, true},
       MemberRejection::kTooManyNonVoting},
      {"add a member when most voters have never started", config_with_unstarted_voters,
       AddMember{{PeerUrlOf(4)}, false}, MemberRejection::kNotEnoughStarted, others_never_started},
      {"add a third member before the second has started",
       Configuration({Voter(1), NonVotingMember(2, true)}), AddMember{{PeerUrlOf(3)}, false},
       MemberRejection::kNotEnoughStarted, others_never_started},
      {"remove an unknown member", three_voters, RemoveMember{NodeId(9)},
       MemberRejection::kNotFound},
      {"remove the last voter", ConfigurationWithVoters({1}), RemoveMember{NodeId(1)},
       MemberRejection::kNotEnoughStarted},
      {"remove the last voter while a non-voting member remains",
       Configuration({Voter(1), NonVotingMember(2, false)}), RemoveMember{NodeId(1)},
       MemberRejection::kNotEnoughStarted},
      {"remove a healthy voter while another voter is down", three_voters, RemoveMember{NodeId(3)},
       MemberRejection::kUnhealthy, node2_down},
      {"remove a healthy voter right after another voter has reconnected", three_voters,
       RemoveMember{NodeId(3)}, MemberRejection::kUnhealthy, node2_reconnected},
      {"remove a voter that has just reconnected", three_voters, RemoveMember{NodeId(2)},
       MemberRejection::kUnhealthy, node2_reconnected},
      {"remove a voter when most voters have never started", config_with_unstarted_voters,
       RemoveMember{NodeId(3)}, MemberRejection::kNotEnoughStarted, others_never_started},
      {"update an unknown member", three_voters, UpdateMember{NodeId(9), {PeerUrlOf(9)}},
       MemberRejection::kNotFound},
      {"change a member's URL to one that is already in use", three_voters,
       UpdateMember{NodeId(2), {PeerUrlOf(3)}}, MemberRejection::kPeerUrlExists},
      {"promote an unknown member", three_voters, PromoteMember{NodeId(9)},
       MemberRejection::kNotFound},
      {"promote a voter", three_voters, PromoteMember{NodeId(2)}, MemberRejection::kIsVoter},
      {"promote a non-voting member that is far behind", config_with_learner,
       PromoteMember{NodeId(3)}, MemberRejection::kNotReady,
       [](ObservedMembers& observed) {
         observed.non_voting_progress[NodeId(3)].chosen_through = Slot(8'999);
       }},
      {"promote a non-voting member that is still catching up", config_with_learner,
       PromoteMember{NodeId(3)}, MemberRejection::kNotReady,
       [](ObservedMembers& observed) {
         observed.non_voting_progress[NodeId(3)].follows_live_log = false;
       }},
      {"promote a non-voting member with unknown progress", config_with_learner,
       PromoteMember{NodeId(3)}, MemberRejection::kNotReady,
       [](ObservedMembers& observed) { observed.non_voting_progress.clear(); }},
  };
  for (const RejectionCase& test_case : cases) {
    ObservedMembers observed = AllHealthy(test_case.current);
    test_case.inject_fault(observed);
    const NextConfiguration next =
        ApplyChange(test_case.current, test_case.change, observed, kNewMemberId);
    EXPECT_EQ(next.rejection, test_case.rejection) << test_case.name;
    EXPECT_FALSE(next.configuration) << test_case.name;
  }
}

TEST(MembershipTest, AllowsRemovingDeadMemberAndGrowingSingleNodeCluster) {
  const Configuration three_voters = ConfigurationWithVoters({1, 2, 3});
  ObservedMembers observed = AllHealthy(three_voters);
  observed.connected.erase(NodeId(2));
  observed.stably_connected.erase(NodeId(2));
  EXPECT_TRUE(ApplyChange(three_voters, RemoveMember{NodeId(2)}, observed, 0).configuration);
  const Configuration single_voter = ConfigurationWithVoters({1});
  EXPECT_TRUE(ApplyChange(single_voter, AddMember{{PeerUrlOf(2)}, false}, AllHealthy(single_voter),
                          kNewMemberId)
                  .configuration);
}

TEST(MembershipTest, MaxLearnersLimitsReadReplicasButNotNewVoters) {
  Configuration current = ConfigurationWithVoters({1, 2, 3, 4, 5});
  const auto add_member = [&](uint64_t id, bool non_voting) {
    ObservedMembers observed = AllHealthy(ConfigurationWithVoters({1, 2, 3, 4, 5}));
    observed.max_learners = 8;  // None of the learners has started.
    const NextConfiguration next =
        ApplyChange(current, AddMember{{PeerUrlOf(id)}, non_voting}, observed, id);
    if (next.configuration) current = *next.configuration;
    return next.rejection;
  };
  for (uint64_t id = 6; id <= 13; ++id) EXPECT_EQ(add_member(id, true), MemberRejection::kNone);
  EXPECT_EQ(add_member(14, true), MemberRejection::kTooManyNonVoting);
  EXPECT_EQ(add_member(14, false), MemberRejection::kNone);
  EXPECT_EQ(FindPromotableMember(current, AllHealthy(current)), NodeId(14));
}

TEST(MembershipTest, NewMemberIdIsUniqueAndNonZero) {
  const Configuration current = ConfigurationWithVoters({1, 2, 3});
  EXPECT_EQ(ApplyChange(current, AddMember{{PeerUrlOf(4)}, false}, AllHealthy(current), 0).added_id,
            NodeId(4));
}

}  // namespace
}  // namespace synod::cluster
