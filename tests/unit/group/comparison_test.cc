#include "services/group/leader/comparison.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "services/kv/command.h"
#include "tests/unit/group/empty_state.h"
#include "tests/unit/group/lone_group.h"

namespace synod::group {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

MemberHash Hash(uint64_t member, uint32_t hash, kv::Revision floor = -1) {
  return {NodeId(member), {.hash = hash, .compact_revision = floor, .revision = 9}};
}

TEST(DeviatingTest, NamesWhoHoldsWhatTheMajorityDoesNot) {
  const NodeId one(1), two(2), three(3);
  EXPECT_THAT(Deviating({}, 3), IsEmpty());
  EXPECT_THAT(Deviating({Hash(1, 7)}, 3), IsEmpty());
  EXPECT_THAT(Deviating({Hash(1, 7), Hash(2, 7), Hash(3, 7)}, 3), IsEmpty());
  EXPECT_THAT(Deviating({Hash(1, 7), Hash(2, 8), Hash(3, 7)}, 3), ElementsAre(two));
  EXPECT_THAT(Deviating({Hash(1, 8), Hash(2, 7), Hash(3, 7)}, 3), ElementsAre(one)) << "the leader";
  EXPECT_THAT(Deviating({Hash(1, 7), Hash(2, 7), Hash(3, 8), Hash(4, 9), Hash(5, 7)}, 5),
              ElementsAre(three, NodeId(4)));
}

TEST(DeviatingTest, NamesAllWhenNoMajorityAgrees) {
  const NodeId one(1), two(2), three(3);
  EXPECT_THAT(Deviating({Hash(1, 7), Hash(2, 8)}, 2), ElementsAre(one, two));
  EXPECT_THAT(Deviating({Hash(1, 7), Hash(2, 8)}, 3), ElementsAre(one, two)) << "one is away";
  EXPECT_THAT(Deviating({Hash(1, 7), Hash(2, 8), Hash(3, 9)}, 3), ElementsAre(one, two, three));
  EXPECT_THAT(Deviating({Hash(1, 7), Hash(2, 7), Hash(3, 8)}, 5), ElementsAre(one, two, three));
  EXPECT_THAT(Deviating({Hash(1, 7), Hash(2, 7), Hash(3, 8), Hash(4, 8)}, 4),
              ElementsAre(one, two, three, NodeId(4)));
}

TEST(DeviatingTest, NonVotingMembersAreComparedAndCountForNothing) {
  MemberHash non_voting = Hash(4, 8);
  non_voting.votes = false;
  EXPECT_THAT(Deviating({Hash(1, 7), Hash(2, 7), non_voting}, 3), ElementsAre(NodeId(4)));
  EXPECT_THAT(Deviating({Hash(1, 7), non_voting}, 1), ElementsAre(NodeId(4)));
  EXPECT_THAT(Deviating({Hash(1, 7), Hash(2, 8), non_voting}, 3),
              ElementsAre(NodeId(1), NodeId(2), NodeId(4)));
}

// One member had applied a compaction by then: its hash is of something else.
TEST(DeviatingTest, ComparesOnlyHashesOfOneCompactionFloor) {
  EXPECT_THAT(Deviating({Hash(1, 7, 3), Hash(2, 8, 4), Hash(3, 8, 4)}, 3), IsEmpty());
  EXPECT_THAT(Deviating({Hash(1, 7, 3), Hash(2, 8, 4), Hash(3, 9, 4)}, 3),
              ElementsAre(NodeId(2), NodeId(3)));
}

constexpr absl::Duration kCheckInterval = absl::Minutes(1);

// The group's only voter compares itself with two non-voting members.
class ComparisonTest : public ::testing::Test {
 protected:
  ComparisonTest() {
    Put("v");
    while (state_.View()->revision() < 2) group_.Pass(absl::Milliseconds(100));
  }

  void Put(const std::string& value) {
    group_->Propose(paxos::CommandKind::kRequest,
                    kv::EncodeCommand(kv::PutRequest{.key = "k", .value = value}),
                    absl::InfiniteDuration(), [](const ProposeOutcome&) {});
    group_.Run();
  }

  absl::StatusOr<kv::HashResponse> Same(kv::Revision revision = 2) {
    return state_.View()->Hash(revision, [] { return false; }).response;
  }
  absl::StatusOr<kv::HashResponse> Other() {
    kv::HashResponse hash = *Same();
    ++hash.hash;
    return hash;
  }

  std::vector<kv::Alarm> Raised() {
    return state_.View()->Alarms(kv::AlarmType::kNone).response.alarms;
  }

  static constexpr kv::Alarm kAlarm{NodeId(3), kv::AlarmType::kCorrupt};

  AppliedState state_{EmptyState()};
  LoneGroup group_{
      &state_, 5'000, 50'000,
      paxos::Configuration(
          {{LoneGroup::kSelf, true, 0, {}}, {NodeId(2), false, 0, {}}, {NodeId(3), false, 0, {}}})};
  std::vector<Comparison::Question> asked_;
  std::map<NodeId, std::function<absl::StatusOr<kv::HashResponse>()>> answers_ = {
      {LoneGroup::kSelf, [this] { return Same(); }},
      {NodeId(2), [this] { return Same(); }},
      {NodeId(3), [this] { return Other(); }}};
  Comparison comparison_{kCheckInterval, &*group_,
                         [this](Comparison::Question question, const auto& done) {
                           asked_.push_back(std::move(question));
                           done(answers_[asked_.back().member]());
                         }};
};

TEST_F(ComparisonTest, RaisesNothingWhenAllHoldTheSame) {
  answers_[NodeId(3)] = answers_[NodeId(2)];
  group_.Pass(kCheckInterval);
  ASSERT_EQ(asked_.size(), 3u);
  for (const Comparison::Question& question : asked_) EXPECT_EQ(question.revision, 2);
  EXPECT_THAT(Raised(), IsEmpty());
}

TEST_F(ComparisonTest, RaisesTheAlarmOfTheMemberThatDiffers) {
  group_.Pass(kCheckInterval);
  EXPECT_THAT(Raised(), ElementsAre(kAlarm));
}

TEST_F(ComparisonTest, LeavesOutWhoDoesNotAnswer) {
  answers_[NodeId(3)] = [] { return absl::DataLossError("cannot read its own store"); };
  group_.Pass(kCheckInterval);
  EXPECT_EQ(asked_.size(), 3u);
  EXPECT_THAT(Raised(), IsEmpty());
}

TEST_F(ComparisonTest, EndsWithTheBallotOfItsLeader) {
  answers_[NodeId(2)] = [this] {
    EXPECT_FALSE(asked_.back().give_up());
    group_.Receive(NodeId(2), {paxos::Heartbeat{{99, NodeId(2)}, Slot(), 1, Slot()}});
    group_.Run();
    EXPECT_TRUE(asked_.back().give_up());
    return Other();
  };
  group_.Pass(kCheckInterval);
  EXPECT_EQ(asked_.size(), 2u) << "the third is not asked";
  EXPECT_THAT(Raised(), IsEmpty());
}

TEST_F(ComparisonTest, TriesAgainWhenTheAlarmIsRefused) {
  answers_[NodeId(3)] = [this] {
    group_.Hold(Task::kLog);
    Put(std::string(5'000, 'v'));  // from now on commands are refused
    return Other();
  };
  group_.Pass(kCheckInterval);
  group_.LetGo(Task::kLog);
  group_.Run();
  EXPECT_THAT(Raised(), IsEmpty());
  group_.Pass(absl::Milliseconds(500));
  EXPECT_THAT(Raised(), ElementsAre(kAlarm));
}

}  // namespace
}  // namespace synod::group
