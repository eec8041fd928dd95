#include "services/node/membership.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <utility>

#include "tests/unit/node/members.h"

namespace synod::node {
namespace {

using group::AddMember;
using group::MemberRefusal;
using group::PromoteMember;
using group::RemoveMember;
using group::UpdateMember;
using paxos::ConfigMember;
using paxos::Configuration;
using ::testing::ElementsAre;
using ::testing::Pair;

constexpr uint64_t kFresh = 0xf00d;

Configuration Voters(const std::vector<uint64_t>& ids) {
  std::vector<ConfigMember> members;
  for (const uint64_t id : ids) members.push_back(Voter(id));
  return Configuration(std::move(members));
}

// Node 1 leads, everybody is connected and has been heard of.
ObservedMembers AllWell(const Configuration& configuration) {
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

TEST(MembershipTest, AttributesRoundTripAndRefuseOtherBytes) {
  const MemberAttributes attributes{"n1", {"http://a:1", "http://b:1"}, true};
  const std::string bytes = attributes.Encode();
  const auto parsed = MemberAttributes::Parse(bytes);
  ASSERT_TRUE(parsed.ok());
  EXPECT_EQ(parsed->name, "n1");
  EXPECT_THAT(parsed->peer_urls, ElementsAre("http://a:1", "http://b:1"));
  EXPECT_TRUE(parsed->votes_when_ready);
  for (size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(MemberAttributes::Parse(bytes.substr(0, size)).ok()) << size;
  }
  EXPECT_FALSE(MemberAttributes::Parse(bytes + "x").ok());
}

TEST(MembershipTest, EverybodyOfTheFlagsVotesAtFirst) {
  const Identity identity =
      DeriveIdentity("a", *ParseCluster("a=http://a:2,a=http://a:1,b=http://b:1"), "token");
  const Configuration first = FirstConfiguration(identity);
  EXPECT_EQ(first.voters().size(), 2u);
  EXPECT_EQ(FindByPeerUrls(first, {"http://a:2", "http://a:1"}), identity.self);
  EXPECT_EQ(FindByPeerUrls(first, {"http://a:1"}), NodeId());
  EXPECT_EQ(AttributesOf(first, identity.self.value()).name, "a");
  EXPECT_THAT(PeerUrlsOf(paxos::ConfigurationHistory(first)),
              ::testing::Contains(Pair(identity.self, *ParseUrlList("http://a:1,http://a:2"))));
}

TEST(MembershipTest, AMemberIsAddedWithoutAVoteUntilItIsReady) {
  const Configuration now = Voters({1, 2, 3});
  const NextConfiguration next =
      ApplyChange(now, AddMember{{UrlOf(4)}, false}, AllWell(now), kFresh);
  ASSERT_TRUE(next.configuration);
  EXPECT_EQ(next.added, NodeId(kFresh));
  EXPECT_FALSE(next.configuration->IsVoter(next.added));
  EXPECT_TRUE(AttributesOf(*next.configuration, kFresh).votes_when_ready);

  ObservedMembers observed = AllWell(*next.configuration);
  EXPECT_EQ(ReadyForVote(*next.configuration, observed), next.added);
  observed.non_voting[next.added].chosen_through = Slot(5'000);
  EXPECT_EQ(ReadyForVote(*next.configuration, observed), NodeId()) << "far behind";
  observed = AllWell(*next.configuration);
  observed.connected.erase(next.added);
  EXPECT_EQ(ReadyForVote(*next.configuration, observed), NodeId()) << "not connected";
  observed = AllWell(*next.configuration);
  observed.non_voting[next.added].incarnation = 0;
  EXPECT_EQ(ReadyForVote(*next.configuration, observed), NodeId()) << "nobody knows its log";
}

TEST(MembershipTest, AMemberThatIsToStayWithoutAVoteGetsNoneByItself) {
  const Configuration now = Voters({1, 2, 3});
  const NextConfiguration next =
      ApplyChange(now, AddMember{{UrlOf(4)}, true}, AllWell(now), kFresh);
  ASSERT_TRUE(next.configuration);
  EXPECT_EQ(ReadyForVote(*next.configuration, AllWell(*next.configuration)), NodeId());
}

TEST(MembershipTest, PromotionRecordsWhichLogMayVote) {
  const Configuration now({Voter(1), NonVoting(2, true)});
  const NextConfiguration next = ApplyChange(now, PromoteMember{NodeId(2)}, AllWell(now), kFresh);
  ASSERT_TRUE(next.configuration);
  EXPECT_TRUE(next.configuration->IsVoter(NodeId(2)));
  EXPECT_EQ(next.configuration->Find(NodeId(2))->incarnation, 77u);
  EXPECT_EQ(AttributesOf(*next.configuration, 2).name, "n2");
  EXPECT_FALSE(AttributesOf(*next.configuration, 2).votes_when_ready);
}

TEST(MembershipTest, UpdateMovesAMemberAndNothingElse) {
  const Configuration now({Voter(1), Voter(2), NonVoting(3, true)});
  const NextConfiguration next =
      ApplyChange(now, UpdateMember{NodeId(3), {"http://new:1"}}, AllWell(now), kFresh);
  ASSERT_TRUE(next.configuration);
  EXPECT_THAT(AttributesOf(*next.configuration, 3).peer_urls, ElementsAre("http://new:1"));
  EXPECT_TRUE(AttributesOf(*next.configuration, 3).votes_when_ready);
  EXPECT_EQ(*next.configuration->Find(NodeId(1)), *now.Find(NodeId(1)));
  // Its own old address is no obstacle.
  EXPECT_TRUE(ApplyChange(now, UpdateMember{NodeId(3), {UrlOf(3)}}, AllWell(now), 0).configuration);
}

TEST(MembershipTest, RemovedMembersAreGone) {
  const Configuration now = Voters({1, 2, 3});
  const NextConfiguration next = ApplyChange(now, RemoveMember{NodeId(2)}, AllWell(now), kFresh);
  ASSERT_TRUE(next.configuration);
  EXPECT_THAT(next.configuration->voters(), ElementsAre(NodeId(1), NodeId(3)));
}

struct RefusalCase {
  const char* name;
  Configuration now;
  group::MemberChange change;
  MemberRefusal refusal;
  void (*spoil)(ObservedMembers&) = [](ObservedMembers&) {};
};

TEST(MembershipTest, RefusesAsEtcdDoes) {
  const auto down2 = [](ObservedMembers& observed) {
    observed.connected.erase(NodeId(2));
    observed.steady.erase(NodeId(2));
  };
  const auto just_back2 = [](ObservedMembers& observed) { observed.steady.erase(NodeId(2)); };
  const auto never_heard_of_others = [](ObservedMembers& observed) {
    observed.names = {{NodeId(1), "n1"}};
  };
  const Configuration three = Voters({1, 2, 3});
  const Configuration unstarted({Voter(1), Voter(2, ""), Voter(3, "")});
  const Configuration learning({Voter(1), Voter(2), NonVoting(3, false)});
  const RefusalCase cases[] = {
      {"add a URL that is taken", three, AddMember{{"http://x:1", UrlOf(2)}, false},
       MemberRefusal::kPeerUrlExists},
      {"add while a voter is down", three, AddMember{{UrlOf(4)}, false}, MemberRefusal::kUnhealthy,
       down2},
      {"add a non-voting member while a voter is down", three, AddMember{{UrlOf(4)}, true},
       MemberRefusal::kUnhealthy, down2},
      {"add while a voter has just come back", three, AddMember{{UrlOf(4)}, false},
       MemberRefusal::kUnhealthy, just_back2},
      {"add a second non-voting member", learning, AddMember{{UrlOf(4)}, true},
       MemberRefusal::kTooManyNonVoting},
      {"add to voters that never started", unstarted, AddMember{{UrlOf(4)}, false},
       MemberRefusal::kNotEnoughStarted, never_heard_of_others},
      {"add a third while the second has not started",
       Configuration({Voter(1), NonVoting(2, true)}), AddMember{{UrlOf(3)}, false},
       MemberRefusal::kNotEnoughStarted, never_heard_of_others},
      {"remove a stranger", three, RemoveMember{NodeId(9)}, MemberRefusal::kNotFound},
      {"remove the last voter", Voters({1}), RemoveMember{NodeId(1)},
       MemberRefusal::kNotEnoughStarted},
      {"remove the last voter beside a non-voting member",
       Configuration({Voter(1), NonVoting(2, false)}), RemoveMember{NodeId(1)},
       MemberRefusal::kNotEnoughStarted},
      {"remove a working voter while another is down", three, RemoveMember{NodeId(3)},
       MemberRefusal::kUnhealthy, down2},
      {"remove a working voter while another has just come back", three, RemoveMember{NodeId(3)},
       MemberRefusal::kUnhealthy, just_back2},
      {"remove one that has just come back", three, RemoveMember{NodeId(2)},
       MemberRefusal::kUnhealthy, just_back2},
      {"remove one of voters that never started", unstarted, RemoveMember{NodeId(3)},
       MemberRefusal::kNotEnoughStarted, never_heard_of_others},
      {"update a stranger", three, UpdateMember{NodeId(9), {UrlOf(9)}}, MemberRefusal::kNotFound},
      {"update to a URL that is taken", three, UpdateMember{NodeId(2), {UrlOf(3)}},
       MemberRefusal::kPeerUrlExists},
      {"promote a stranger", three, PromoteMember{NodeId(9)}, MemberRefusal::kNotFound},
      {"promote a voter", three, PromoteMember{NodeId(2)}, MemberRefusal::kIsVoter},
      {"promote a non-voting member far behind", learning, PromoteMember{NodeId(3)},
       MemberRefusal::kNotReady,
       [](ObservedMembers& observed) {
         observed.non_voting[NodeId(3)].chosen_through = Slot(8'999);
       }},
      {"promote a non-voting member never heard of", learning, PromoteMember{NodeId(3)},
       MemberRefusal::kNotReady, [](ObservedMembers& observed) { observed.non_voting.clear(); }},
  };
  for (const RefusalCase& one : cases) {
    ObservedMembers observed = AllWell(one.now);
    one.spoil(observed);
    const NextConfiguration next = ApplyChange(one.now, one.change, observed, kFresh);
    EXPECT_EQ(next.refusal, one.refusal) << one.name;
    EXPECT_FALSE(next.configuration) << one.name;
  }
}

TEST(MembershipTest, ADeadMemberMayBeRemovedAndAClusterOfOneMayGrow) {
  const Configuration three = Voters({1, 2, 3});
  ObservedMembers observed = AllWell(three);
  observed.connected.erase(NodeId(2));
  observed.steady.erase(NodeId(2));
  EXPECT_TRUE(ApplyChange(three, RemoveMember{NodeId(2)}, observed, 0).configuration);
  const Configuration one = Voters({1});
  EXPECT_TRUE(ApplyChange(one, AddMember{{UrlOf(2)}, false}, AllWell(one), kFresh).configuration);
}

TEST(MembershipTest, ANewIdIsNobodysAndNeverZero) {
  const Configuration now = Voters({1, 2, 3});
  EXPECT_EQ(ApplyChange(now, AddMember{{UrlOf(4)}, false}, AllWell(now), 0).added, NodeId(4));
}

}  // namespace
}  // namespace synod::node
