// Tests the decisions on both sides of an automatic join: the node's and the leader's.
#include "services/replication/cluster/membership/join_decision.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <variant>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/replication/cluster/membership/membership_rules.h"
#include "tests/unit/replication/cluster/membership/members.h"

namespace synod::cluster {
namespace {

constexpr NodeId kJoinerId(0xf00d);

// The node under test is n3. Its seeds are n1 and n2.
class JoinDecisionTest : public ::testing::Test {
 protected:
  static SeedReport Report(int seed, absl::StatusOr<DiscoveryResult> result) {
    return {absl::StrCat("n", seed), *ParseUrl(PeerUrlOf(seed)), std::move(result)};
  }
  static Identity IdentityOf(int node, absl::string_view token = "token") {
    const auto members =
        ParseCluster(absl::StrCat("n1=", PeerUrlOf(1), ",n2=", PeerUrlOf(2), ",n3=", PeerUrlOf(3)));
    return DeriveIdentity(absl::StrCat("n", node), *members, token);
  }

  static DiscoveryResult Empty(int seed, absl::string_view token = "token") {
    return {IdentityOf(seed, token).cluster, IdentityOf(seed, token).self};
  }
  static DiscoveryResult Bootstrapping(int seed, bool knows_caller) {
    DiscoveryResult result = Empty(seed);
    result.configuration_version = 1;
    result.members = MembersOf(InitialConfiguration(IdentityOf(seed)));
    result.knows_caller = knows_caller;
    return result;
  }
  // A member of a cluster in which n3 has the ID `n3_id`.
  static DiscoveryResult Running(int seed, uint64_t version = 5, NodeId n3_id = NodeId(3),
                                 ClusterUuid uuid = {1, 1}) {
    std::vector<Member> members = MembersOf(paxos::Configuration({Voter(1, "n1"), Voter(2, "n2")}));
    if (n3_id) members.push_back({n3_id, "n3", {PeerUrlOf(3)}, {}});
    return {ClusterId(7), NodeId(seed), version, members, uuid};
  }

  std::string Decide(absl::StatusOr<DiscoveryResult> n1, absl::StatusOr<DiscoveryResult> n2) {
    inputs_.seeds = {Report(1, std::move(n1)), Report(2, std::move(n2))};
    const auto step = DecideJoin(inputs_).step;
    if (const auto* wait = std::get_if<JoinDecision::Wait>(&step)) return "wait: " + wait->reason;
    if (const auto* request = std::get_if<JoinDecision::Request>(&step)) {
      return absl::StrCat("replace ", request->member.replaced_id.value(), " through ",
                          request->seeds.front().address.host);
    }
    if (const auto* joined = std::get_if<JoinResult>(&step))
      return "joined " + HexId(joined->member);
    return "bootstrap";
  }

  const absl::Status down_ = absl::UnavailableError("refused");
  JoinInputs inputs_{{kJoinerId, "n3", {PeerUrlOf(3)}}, IdentityOf(3)};
};

TEST_F(JoinDecisionTest, DecidesFromSeedReports) {
  const struct {
    absl::StatusOr<DiscoveryResult> n1;
    absl::StatusOr<DiscoveryResult> n2;
    const char* expected;
  } cases[] = {
      {Empty(1), Empty(2), "bootstrap"},
      {Bootstrapping(1, false), Empty(2), "bootstrap"},
      {Bootstrapping(1, false), Bootstrapping(2, false), "bootstrap"},
      {Bootstrapping(1, true), Bootstrapping(2, false),
       "wait: n1 at http://host1:2380: has recorded an"},
      {Empty(1), down_, "wait: n2 at http://host2:2380: refused"},
      {Empty(1), Empty(2, "other"), "wait: n2 at http://host2:2380: has a different"},
      {Empty(1), Empty(1), "wait: n2 at http://host2:2380: another node responded"},
      {Empty(1), Running(1), "wait: n2 at http://host2:2380: the member that responded"},
      {Empty(1), Running(2), "replace 3 through host2"},
      {Bootstrapping(1, true), Running(2), "replace 3 through host2"},
      {Running(1, 5, NodeId()), down_, "replace 0 through host1"},
      {Running(1), Running(2, 6, NodeId(9)), "replace 9 through host2"},
      {Running(1), Running(2, 6, kJoinerId), "joined f00d"},
      {Running(1), Running(2, 5, NodeId(3), {2, 2}), "wait: n1 and n2 belong to different"},
  };
  for (const auto& test_case : cases) {
    EXPECT_THAT(Decide(test_case.n1, test_case.n2), ::testing::StartsWith(test_case.expected));
  }
}

TEST_F(JoinDecisionTest, UnlistedNodeNeverBootstraps) {
  inputs_.initial_identity.reset();
  EXPECT_THAT(Decide(Empty(1), Empty(2)), ::testing::StartsWith("wait"));
  EXPECT_EQ(Decide(Running(1, 5, NodeId()), down_), "replace 0 through host1");
}

TEST_F(JoinDecisionTest, DialFromExistingClusterPreventsBootstrapButNotJoining) {
  inputs_.dialed_by = "n4";
  EXPECT_THAT(Decide(Empty(1), Empty(2)), ::testing::StartsWith("wait: member n4"));
  EXPECT_EQ(Decide(Running(1), down_), "replace 3 through host1");
}

TEST_F(JoinDecisionTest, RemovalNeedsConfirmationFromTwoVoters) {
  const auto without_n3 = [](int seed, uint64_t version = 6, ClusterUuid uuid = {1, 1}) {
    return Running(seed, version, NodeId(), uuid);
  };
  DiscoveryResult only_voter = without_n3(1);
  only_voter.members.back().non_voting = true;
  const struct {
    const char* description;
    std::vector<absl::StatusOr<DiscoveryResult>> results;
    bool expected;
  } cases[] = {
      {"two voters", {without_n3(1), without_n3(2)}, true},
      {"the only voter", {only_voter, down_}, true},
      {"one of two voters", {without_n3(1), down_}, false},
      {"one voter at two URLs", {without_n3(1), without_n3(1)}, false},
      {"a voter and a non-member", {without_n3(1), without_n3(4)}, false},
      {"one voter disagrees", {without_n3(1), Running(2, 6)}, false},
      {"voters that lag behind the member", {without_n3(1, 4), without_n3(2, 4)}, false},
      {"a newer configuration lists it", {without_n3(1), without_n3(2), Running(4, 7)}, false},
      {"another cluster", {without_n3(1, 6, {2, 2}), without_n3(2, 6, {2, 2})}, false},
      {"empty nodes", {Empty(1), Empty(2)}, false},
  };
  for (const auto& test_case : cases) {
    std::vector<SeedReport> reports;
    for (const auto& result : test_case.results) reports.push_back(Report(1, result));
    EXPECT_EQ(IsRemovalConfirmed({ClusterId(7), {1, 1}, NodeId(3), 5}, reports), test_case.expected)
        << test_case.description;
  }
}

// Returns the request of a node that has the name "n<name>" and the peer URL of member `host`.
JoinMember JoinRequestOf(int name, int host, int replaced, bool read_replica = false) {
  return {kJoinerId, absl::StrCat("n", name), {PeerUrlOf(host)}, read_replica, NodeId(replaced)};
}

// The leader is n1 of the voters n1 to n3.
TEST(JoinRulesTest, ValidatesJoin) {
  using enum MemberRejection;
  const std::vector<paxos::ConfigMember> four_pending = {
      NonVotingMember(5, true), NonVotingMember(6, true), NonVotingMember(7, true),
      NonVotingMember(8, true)};
  const struct {
    const char* description;
    JoinMember change;
    std::set<int> connected;
    MemberRejection expected;
    std::vector<paxos::ConfigMember> learners = {};
    std::set<NodeId> absent = {};
  } cases[] = {
      {"new node", JoinRequestOf(4, 4, 0), {2, 3}, kNone},
      {"new node while a voter is down", JoinRequestOf(4, 4, 0), {2}, kNone},
      {"new node without a quorum", JoinRequestOf(4, 4, 0), {}, kUnhealthy},
      {"lost disk", JoinRequestOf(3, 3, 3), {2}, kNone},
      {"lost disk, no quorum remains", JoinRequestOf(3, 3, 3), {}, kUnhealthy},
      {"predecessor is connected", JoinRequestOf(3, 3, 3), {2, 3}, kPredecessorAlive},
      {"predecessor is the leader", JoinRequestOf(1, 1, 1), {2, 3}, kPredecessorAlive},
      {"duplicate name during a restart", JoinRequestOf(3, 4, 3), {2}, kPredecessorAlive},
      {"new address, predecessor absent", JoinRequestOf(3, 4, 3), {2}, kNone, {}, {NodeId(3)}},
      {"delayed request", JoinRequestOf(3, 3, 9), {2}, kNotFound},
      {"unexpected predecessor", JoinRequestOf(3, 3, 0), {2}, kNotFound},
      {"replaces an unrelated member", JoinRequestOf(4, 4, 3), {2}, kNotFound},
      {"URL of another name", JoinRequestOf(4, 3, 3), {2}, kPeerUrlExists},
      {"name and URL of two members", JoinRequestOf(2, 3, 2), {}, kPeerUrlExists},
      {"reused ID", {NodeId(3), "n3", {PeerUrlOf(3)}, false, NodeId(3)}, {2}, kPeerUrlExists},
      {"added by an operator", JoinRequestOf(4, 4, 4), {2}, kNone, {NonVotingMember(4, true)}},
      {"too many pending voters", JoinRequestOf(4, 4, 0), {2}, kTooManyNonVoting, four_pending},
      {"lost disk despite pending voters", JoinRequestOf(3, 3, 3), {2}, kNone, four_pending},
      {"replica despite pending voters", JoinRequestOf(4, 4, 0, true), {2}, kNone, four_pending},
      {"voter despite replica", JoinRequestOf(4, 4, 0), {2}, kNone, {NonVotingMember(5, false)}},
      {"too many replicas",
       JoinRequestOf(4, 4, 0, true),
       {2},
       kTooManyNonVoting,
       {NonVotingMember(5, false)}},
      {"replica loses its disk",
       JoinRequestOf(5, 5, 5, true),
       {2},
       kNone,
       {NonVotingMember(5, false)}},
  };
  for (const auto& test_case : cases) {
    SCOPED_TRACE(test_case.description);
    std::vector<paxos::ConfigMember> members = test_case.learners;
    for (const int id : {1, 2, 3}) members.push_back(Voter(id, absl::StrCat("n", id)));
    ObservedMembers observed;
    observed.self = NodeId(1);
    observed.absent = test_case.absent;
    for (const int id : test_case.connected) observed.connected.insert(NodeId(id));
    const JoinMember& change = test_case.change;
    const NextConfiguration next = ApplyChange(paxos::Configuration(members), change, observed, 1);
    EXPECT_EQ(next.rejection, test_case.expected);
    if (!next.configuration) continue;
    EXPECT_EQ(next.configuration->members().size(), members.size() + (change.replaced_id ? 0 : 1));
    EXPECT_FALSE(next.configuration->Contains(change.replaced_id));
    const paxos::ConfigMember* added = next.configuration->Find(kJoinerId);
    ASSERT_NE(added, nullptr);
    EXPECT_FALSE(added->voter);
    EXPECT_EQ(AttributesOf(*added).name, change.name);
    EXPECT_EQ(AttributesOf(*added).auto_promote, !change.non_voting);
  }
}

}  // namespace
}  // namespace synod::cluster
