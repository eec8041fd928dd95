#include "services/replication/cluster/maintenance/corruption_checker.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "services/store/kv/alarms.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/repair_reads.h"
#include "tests/unit/api/support/test_node.h"
#include "tests/unit/replication/group/empty_state.h"
#include "tests/unit/replication/group/group_harness.h"

namespace synod::cluster {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

MemberHash Hash(uint64_t member, uint32_t hash, kv::Revision compact_revision = -1) {
  return {NodeId(member), {.hash = hash, .compact_revision = compact_revision, .revision = 9}};
}

TEST(FindDivergentMembersTest, ReturnsMembersThatDifferFromMajority) {
  const NodeId node1(1), node2(2), node3(3);
  EXPECT_THAT(FindDivergentMembers({}, 3), IsEmpty());
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7)}, 3), IsEmpty());
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 7), Hash(3, 7)}, 3), IsEmpty());
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 8), Hash(3, 7)}, 3), ElementsAre(node2));
  EXPECT_THAT(FindDivergentMembers({Hash(1, 8), Hash(2, 7), Hash(3, 7)}, 3), ElementsAre(node1))
      << "the leader's own hash differs from the majority";
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 7), Hash(3, 8), Hash(4, 9), Hash(5, 7)}, 5),
              ElementsAre(node3, NodeId(4)));
}

TEST(FindDivergentMembersTest, DoesNotCompareHashesOfDifferentShardMaps) {
  MemberHash later = Hash(3, 8);
  later.hash.map_version = 2;
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 7), later}, 3), IsEmpty());
}

TEST(FindDivergentMembersTest, ReturnsAllMembersIfNoMajorityAgrees) {
  const NodeId node1(1), node2(2), node3(3);
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 8)}, 2), ElementsAre(node1, node2));
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 8)}, 3), ElementsAre(node1, node2))
      << "one member is unreachable";
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 8), Hash(3, 9)}, 3),
              ElementsAre(node1, node2, node3));
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 7), Hash(3, 8)}, 5),
              ElementsAre(node1, node2, node3));
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 7), Hash(3, 8), Hash(4, 8)}, 4),
              ElementsAre(node1, node2, node3, NodeId(4)));
}

TEST(FindDivergentMembersTest, ComparesOnlyHashesThatOmitSameValues) {
  std::vector<MemberHash> hashes = {Hash(1, 7), Hash(2, 7), Hash(3, 8)};
  hashes[2].hash.omitted = {1, 77, "key"};
  EXPECT_THAT(FindDivergentMembers(hashes, 3), IsEmpty());
  EXPECT_FALSE(CoversAllMembers(hashes, 3));
  hashes[0].hash.omitted = hashes[1].hash.omitted = hashes[2].hash.omitted;
  EXPECT_THAT(FindDivergentMembers(hashes, 3), ElementsAre(NodeId(3)));
}

TEST(FindDivergentMembersTest, ChecksNonVotersButExcludesThemFromMajority) {
  MemberHash non_voter = Hash(4, 8);
  non_voter.is_voter = false;
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 7), non_voter}, 3), ElementsAre(NodeId(4)));
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), non_voter}, 1), ElementsAre(NodeId(4)));
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7), Hash(2, 8), non_voter}, 3),
              ElementsAre(NodeId(1), NodeId(2), NodeId(4)));
}

// Hashes are not comparable if the members have compacted to different revisions, because the
// hashes then cover different data.
TEST(FindDivergentMembersTest, ComparesOnlyHashesWithSameCompactRevision) {
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7, 3), Hash(2, 8, 4), Hash(3, 8, 4)}, 3), IsEmpty());
  EXPECT_THAT(FindDivergentMembers({Hash(1, 7, 3), Hash(2, 8, 4), Hash(3, 9, 4)}, 3),
              ElementsAre(NodeId(2), NodeId(3)));
}

// Peers that report the same wrong hash, except for `silent_peer`.
class DisagreeingPeers final : public PeerClient {
 public:
  DisagreeingPeers(const Backend* backend, NodeId silent_peer)
      : backend_(*backend), silent_peer_(silent_peer) {}

  void FetchHash(HashQuery query, HashCallback done) override {
    if (query.member == silent_peer_) return done(absl::UnavailableError("connection lost"));
    kv::HashResponse hash =
        kv::HashStore(*backend_.View(), query.revision, {[] { return false; }}).value();
    ++hash.hash;
    done(hash);
  }
  void SetPeers(PeerUrls, uint64_t) override {}
  void Send(std::vector<paxos::Message>) override {}
  void ForwardMemberChange(NodeId, MemberChange, MonotonicTime, ForwardedChangeCallback) override {}
  void ForwardLeaseQuery(NodeId, const LeaseQuery&, LeaseResultCallback) override {}
  std::unique_ptr<SnapshotStream> OpenSnapshot(NodeId, const SnapshotRequest&,
                                               std::function<void()>) override {
    return nullptr;
  }

 private:
  const Backend& backend_;
  const NodeId silent_peer_;
};

TEST(InitialCheckTest, AdvisesReplacementOnlyIfMajorityDisagrees) {
  api::TestNode node;
  node.Apply(kv::PutRequest{.key = "k", .value = "v"});
  node.SetMembers({{node.Status().self, "a", {}, {}, false},
                   {NodeId(2), "b", {}, {}, false},
                   {NodeId(3), "c", {}, {}, false}});
  const SystemClock clock;
  Logger logger({}, &clock, [](absl::string_view) {});
  const auto check = [&](NodeId silent_peer) {
    DisagreeingPeers peers(&node, silent_peer);
    return std::string(RunInitialCheck(node, peers, logger, [] { return false; }).message());
  };
  EXPECT_THAT(check(NodeId()), ::testing::HasSubstr("replace this member"));
  EXPECT_THAT(check(NodeId(3)), ::testing::HasSubstr("keep the data of both"));
}

constexpr absl::Duration kCheckInterval = absl::Minutes(1);

// The checker runs on the group's only voter and compares that member's hash with the hashes of two
// non-voting members. By default, member 3 reports a different hash. The group rejects proposals
// once its backlog reaches 5,000 bytes.
class CorruptionCheckerTest : public ::testing::Test {
 protected:
  CorruptionCheckerTest() {
    Put("v");
    while (state_.View()->revision() < 2) group_.AdvanceTime(absl::Milliseconds(100));
  }

  void Put(const std::string& value) {
    group_->Propose(paxos::CommandKind::kRequest,
                    kv::EncodeCommand(kv::PutRequest{.key = "k", .value = value}),
                    MonotonicTime::InfiniteFuture(), [](const group::ProposeOutcome&) {});
    group_.Run();
  }

  absl::StatusOr<kv::HashResponse> MatchingHash(kv::Revision revision = 2) {
    return kv::HashStore(*state_.View(), revision, {[] { return false; }}).value();
  }
  absl::StatusOr<kv::HashResponse> MismatchedHash() {
    kv::HashResponse hash = *MatchingHash();
    ++hash.hash;
    return hash;
  }

  std::vector<kv::Alarm> ActiveAlarms() {
    return state_.View()->alarms().List(kv::AlarmType::kNone);
  }

  static constexpr kv::Alarm kMember3CorruptAlarm{NodeId(3), kv::AlarmType::kCorrupt};

  group::AppliedState state_{group::EmptyState()};
  group::GroupHarness group_{&state_, 5'000, 50'000,
                             paxos::Configuration({{group::GroupHarness::kSelf, true, 0, {}},
                                                   {NodeId(2), false, 0, {}},
                                                   {NodeId(3), false, 0, {}}})};
  std::vector<HashQuery> queries_;
  std::map<NodeId, std::function<absl::StatusOr<kv::HashResponse>()>> hash_responders_ = {
      {group::GroupHarness::kSelf, [this] { return MatchingHash(); }},
      {NodeId(2), [this] { return MatchingHash(); }},
      {NodeId(3), [this] { return MismatchedHash(); }}};
  CorruptionChecker checker_{kCheckInterval, &*group_, [this](HashQuery query, const auto& done) {
                               queries_.push_back(std::move(query));
                               done(hash_responders_[queries_.back().member]());
                             }};
};

TEST_F(CorruptionCheckerTest, RaisesNoAlarmWhenHashesMatch) {
  hash_responders_[NodeId(3)] = hash_responders_[NodeId(2)];
  group_.AdvanceTime(kCheckInterval);
  ASSERT_EQ(queries_.size(), 3u);
  for (const HashQuery& query : queries_) EXPECT_EQ(query.revision, 2);
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(CorruptionCheckerTest, RaisesAlarmForDivergentMember) {
  group_.AdvanceTime(kCheckInterval);
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kMember3CorruptAlarm));
}

TEST_F(CorruptionCheckerTest, SkipsMemberWhoseHashRequestFails) {
  hash_responders_[NodeId(3)] = [] {
    return absl::DataLossError("failed to read the local store");
  };
  group_.AdvanceTime(kCheckInterval);
  EXPECT_EQ(queries_.size(), 3u);
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(CorruptionCheckerTest, AbortsOnLeaderChange) {
  hash_responders_[NodeId(2)] = [this] {
    EXPECT_FALSE(queries_.back().is_cancelled());
    group_.Receive(NodeId(2), {paxos::Heartbeat{{99, NodeId(2)}, Slot(), 1, Slot()}});
    group_.Run();
    EXPECT_TRUE(queries_.back().is_cancelled());
    return MismatchedHash();
  };
  group_.AdvanceTime(kCheckInterval);
  EXPECT_EQ(queries_.size(), 2u) << "the third member must not be queried";
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(CorruptionCheckerTest, RetriesRejectedAlarmRequest) {
  hash_responders_[NodeId(3)] = [this] {
    group_.Hold(group::WorkerKind::kLog);
    Put(std::string(5'000, 'v'));  // Fills the backlog, so the alarm request is rejected.
    return MismatchedHash();
  };
  group_.AdvanceTime(kCheckInterval);
  group_.Release(group::WorkerKind::kLog);
  group_.Run();
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
  group_.AdvanceTime(absl::Milliseconds(500));
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kMember3CorruptAlarm));
}

TEST(CoversAllMembersTest, RequiresComparableHashFromEachMember) {
  std::vector<MemberHash> hashes = {{NodeId(1), {}}, {NodeId(2), {}}};
  EXPECT_TRUE(CoversAllMembers(hashes, 2));
  EXPECT_FALSE(CoversAllMembers(hashes, 3));
  ++hashes[1].hash.compact_revision;
  EXPECT_FALSE(CoversAllMembers(hashes, 2));
}

}  // namespace
}  // namespace synod::cluster
