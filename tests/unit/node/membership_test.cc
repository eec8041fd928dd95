#include "services/node/membership.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <utility>

#include "tests/unit/node/members.h"

namespace synod::node {
namespace {

using group::AddMember;
using group::MemberRejection;
using group::PromoteMember;
using group::RemoveMember;
using group::UpdateMember;
using paxos::ConfigMember;
using paxos::Configuration;
using ::testing::ElementsAre;
using ::testing::Pair;

constexpr uint64_t kNewMemberId = 0xf00d;

Configuration Voters(const std::vector<uint64_t>& ids) {
  std::vector<ConfigMember> members;
  for (const uint64_t id : ids) members.push_back(Voter(id));
  return Configuration(std::move(members));
}

// Returns an observation in which node 1 is the leader and all members are started and connected.
ObservedMembers AllHealthy(const Configuration& configuration) {
  ObservedMembers observed;
  observed.self = NodeId(1);
  observed.chosen_through = Slot(10'000);
  for (const ConfigMember& member : configuration.members()) {
    observed.names[member.id] = "n" + std::to_string(member.id.value());
    if (member.id != observed.self) {
      observed.connected.insert(member.id);
      observed.steady.insert(member.id);
    }
    if (!member.voter) observed.non_voting[member.id] = {77, observed.chosen_through};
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
  const Configuration first = InitialConfiguration(identity);
  EXPECT_EQ(first.voters().size(), 2u);
  EXPECT_EQ(FindByPeerUrls(first, {"http://a:2", "http://a:1"}), identity.self);
  EXPECT_EQ(FindByPeerUrls(first, {"http://a:1"}), NodeId());
  EXPECT_EQ(AttributesOf(first, identity.self.value()).name, "a");
  EXPECT_THAT(PeerUrlsOf(paxos::ConfigurationHistory(first)),
              ::testing::Contains(Pair(identity.self, *ParseUrlList("http://a:1,http://a:2"))));
}

TEST(MembershipTest, AddedMemberIsLearnerUntilCaughtUp) {
  const Configuration current = Voters({1, 2, 3});
  const NextConfiguration next =
      ApplyChange(current, AddMember{{UrlOf(4)}, false}, AllHealthy(current), kNewMemberId);
  ASSERT_TRUE(next.configuration);
  EXPECT_EQ(next.added, NodeId(kNewMemberId));
  EXPECT_FALSE(next.configuration->IsVoter(next.added));
  EXPECT_TRUE(AttributesOf(*next.configuration, kNewMemberId).auto_promote);

  ObservedMembers observed = AllHealthy(*next.configuration);
  EXPECT_EQ(FindPromotableMember(*next.configuration, observed), next.added);
  observed.non_voting[next.added].chosen_through = Slot(5'000);
  EXPECT_EQ(FindPromotableMember(*next.configuration, observed), NodeId()) << "far behind";
  observed = AllHealthy(*next.configuration);
  observed.connected.erase(next.added);
  EXPECT_EQ(FindPromotableMember(*next.configuration, observed), NodeId()) << "not connected";
  observed = AllHealthy(*next.configuration);
  observed.non_voting[next.added].incarnation = 0;
  EXPECT_EQ(FindPromotableMember(*next.configuration, observed), NodeId()) << "unknown incarnation";
}

TEST(MembershipTest, ExplicitLearnerIsNotAutoPromoted) {
  const Configuration current = Voters({1, 2, 3});
  const NextConfiguration next =
      ApplyChange(current, AddMember{{UrlOf(4)}, true}, AllHealthy(current), kNewMemberId);
  ASSERT_TRUE(next.configuration);
  EXPECT_EQ(FindPromotableMember(*next.configuration, AllHealthy(*next.configuration)), NodeId());
}

TEST(MembershipTest, PromotionRecordsIncarnation) {
  const Configuration current({Voter(1), NonVoting(2, true)});
  const NextConfiguration next =
      ApplyChange(current, PromoteMember{NodeId(2)}, AllHealthy(current), kNewMemberId);
  ASSERT_TRUE(next.configuration);
  EXPECT_TRUE(next.configuration->IsVoter(NodeId(2)));
  EXPECT_EQ(next.configuration->Find(NodeId(2))->incarnation, 77u);
  EXPECT_EQ(AttributesOf(*next.configuration, 2).name, "n2");
  EXPECT_FALSE(AttributesOf(*next.configuration, 2).auto_promote);
}

TEST(MembershipTest, UpdateChangesOnlyPeerUrls) {
  const Configuration current({Voter(1), Voter(2), NonVoting(3, true)});
  const NextConfiguration next = ApplyChange(current, UpdateMember{NodeId(3), {"http://new:1"}},
                                             AllHealthy(current), kNewMemberId);
  ASSERT_TRUE(next.configuration);
  EXPECT_THAT(AttributesOf(*next.configuration, 3).peer_urls, ElementsAre("http://new:1"));
  EXPECT_TRUE(AttributesOf(*next.configuration, 3).auto_promote);
  EXPECT_EQ(*next.configuration->Find(NodeId(1)), *current.Find(NodeId(1)));
  // A member's own URL does not count as a conflict.
  EXPECT_TRUE(ApplyChange(current, UpdateMember{NodeId(3), {UrlOf(3)}}, AllHealthy(current), 0)
                  .configuration);
}

TEST(MembershipTest, RemoveDropsMember) {
  const Configuration current = Voters({1, 2, 3});
  const NextConfiguration next =
      ApplyChange(current, RemoveMember{NodeId(2)}, AllHealthy(current), kNewMemberId);
  ASSERT_TRUE(next.configuration);
  EXPECT_THAT(next.configuration->voters(), ElementsAre(NodeId(1), NodeId(3)));
}

struct RejectionCase {
  const char* name;
  Configuration current;
  group::MemberChange change;
  MemberRejection rejection;
  void (*inject_fault)(ObservedMembers&) = [](ObservedMembers&) {};
};

TEST(MembershipTest, RejectsSameChangesAsEtcd) {
  const auto down2 = [](ObservedMembers& observed) {
    observed.connected.erase(NodeId(2));
    observed.steady.erase(NodeId(2));
  };
  const auto reconnected2 = [](ObservedMembers& observed) { observed.steady.erase(NodeId(2)); };
  const auto others_never_started = [](ObservedMembers& observed) {
    observed.names = {{NodeId(1), "n1"}};
  };
  const Configuration three = Voters({1, 2, 3});
  const Configuration unstarted({Voter(1), Voter(2, ""), Voter(3, "")});
  const Configuration with_learner({Voter(1), Voter(2), NonVoting(3, false)});
  const RejectionCase cases[] = {
      {"add a URL that is taken", three, AddMember{{"http://x:1", UrlOf(2)}, false},
       MemberRejection::kPeerUrlExists},
      {"add while a voter is down", three, AddMember{{UrlOf(4)}, false},
       MemberRejection::kUnhealthy, down2},
      {"add a non-voting member while a voter is down", three, AddMember{{UrlOf(4)}, true},
       MemberRejection::kUnhealthy, down2},
      {"add while a voter has just reconnected", three, AddMember{{UrlOf(4)}, false},
       MemberRejection::kUnhealthy, reconnected2},
      {"add a second non-voting member", with_learner, AddMember{{UrlOf(4)}, true},
       MemberRejection::kTooManyNonVoting},
      {"add to voters that never started", unstarted, AddMember{{UrlOf(4)}, false},
       MemberRejection::kNotEnoughStarted, others_never_started},
      {"add a third while the second has not started",
       Configuration({Voter(1), NonVoting(2, true)}), AddMember{{UrlOf(3)}, false},
       MemberRejection::kNotEnoughStarted, others_never_started},
      {"remove an unknown member", three, RemoveMember{NodeId(9)}, MemberRejection::kNotFound},
      {"remove the last voter", Voters({1}), RemoveMember{NodeId(1)},
       MemberRejection::kNotEnoughStarted},
      {"remove the last voter while a non-voting member remains",
       Configuration({Voter(1), NonVoting(2, false)}), RemoveMember{NodeId(1)},
       MemberRejection::kNotEnoughStarted},
      {"remove a working voter while another is down", three, RemoveMember{NodeId(3)},
       MemberRejection::kUnhealthy, down2},
      {"remove a working voter while another has just reconnected", three, RemoveMember{NodeId(3)},
       MemberRejection::kUnhealthy, reconnected2},
      {"remove a voter that has just reconnected", three, RemoveMember{NodeId(2)},
       MemberRejection::kUnhealthy, reconnected2},
      {"remove a voter while a majority never started", unstarted, RemoveMember{NodeId(3)},
       MemberRejection::kNotEnoughStarted, others_never_started},
      {"update an unknown member", three, UpdateMember{NodeId(9), {UrlOf(9)}},
       MemberRejection::kNotFound},
      {"update to a URL that is taken", three, UpdateMember{NodeId(2), {UrlOf(3)}},
       MemberRejection::kPeerUrlExists},
      {"promote an unknown member", three, PromoteMember{NodeId(9)}, MemberRejection::kNotFound},
      {"promote a voter", three, PromoteMember{NodeId(2)}, MemberRejection::kIsVoter},
      {"promote a non-voting member far behind", with_learner, PromoteMember{NodeId(3)},
       MemberRejection::kNotReady,
       [](ObservedMembers& observed) {
         observed.non_voting[NodeId(3)].chosen_through = Slot(8'999);
       }},
      {"promote a non-voting member with unknown progress", with_learner, PromoteMember{NodeId(3)},
       MemberRejection::kNotReady, [](ObservedMembers& observed) { observed.non_voting.clear(); }},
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

TEST(MembershipTest, AllowsRemovingDeadMemberAndGrowingSingleNode) {
  const Configuration three = Voters({1, 2, 3});
  ObservedMembers observed = AllHealthy(three);
  observed.connected.erase(NodeId(2));
  observed.steady.erase(NodeId(2));
  EXPECT_TRUE(ApplyChange(three, RemoveMember{NodeId(2)}, observed, 0).configuration);
  const Configuration one = Voters({1});
  EXPECT_TRUE(
      ApplyChange(one, AddMember{{UrlOf(2)}, false}, AllHealthy(one), kNewMemberId).configuration);
}

TEST(MembershipTest, NewIdIsUniqueAndNonZero) {
  const Configuration current = Voters({1, 2, 3});
  EXPECT_EQ(ApplyChange(current, AddMember{{UrlOf(4)}, false}, AllHealthy(current), 0).added,
            NodeId(4));
}

}  // namespace
}  // namespace synod::node
