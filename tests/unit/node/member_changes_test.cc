// Where a change of the members is carried out, and in which order. What a change makes of the
// members is membership_test's.
#include "services/node/member_changes.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"
#include "tests/unit/node/members.h"

namespace synod::node {
namespace {

using api::TransferOutcome;
using group::AddMember;
using group::Failure;
using group::MemberChange;
using group::MemberOutcome;
using group::MemberRefusal;
using group::RemoveMember;
using paxos::ConfigMember;
using paxos::Configuration;
using paxos::ConfigurationChange;
using paxos::ConfigurationHistory;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr uint64_t kWindow = 4;
constexpr absl::Duration kElection = absl::Seconds(1);
constexpr absl::Duration kPatience = absl::Seconds(60);
const NodeId kSelf(1);

class MemberChangesTest : public ::testing::Test {
 protected:
  MemberChangesTest() {
    duties_.Start();
    Lead(kSelf);
    board_.PublishProgress({{NodeId(2), 72, Slot(90), 0}, {NodeId(3), 73, Slot(95), 0}});
    for (const uint64_t id : {2, 3}) board_.SetLink(NodeId(id), true, absl::ZeroDuration());
  }

  // From now on this one leads and serves; nobody does for NodeId().
  void Lead(NodeId leader) {
    paxos::ReplicaStatus status;
    status.leader = leader;
    status.leader_ballot = {++round_, leader};
    status.leader_serves = leader == kSelf;
    status.chosen_through = chosen_;
    board_.Publish(status, clock_.Monotonic());
    duties_.OnStatus(status);
  }

  // The change that was proposed last is chosen and applied, and in force.
  void Apply() {
    ConfigurationHistory history = members_.Get();
    chosen_ = chosen_.next();
    ASSERT_TRUE(history.Choose(chosen_,
                               paxos::Value::OfCommands({{{kSelf, chosen_.value()},
                                                          proposed_.back().Encode(),
                                                          paxos::CommandKind::kConfiguration}}),
                               kWindow));
    members_.Set(std::move(history));
    chosen_ = chosen_ + kWindow;
    Lead(kSelf);
  }

  void Pass(absl::Duration time) {
    clock_.Advance(time);
    duties_.After(absl::ZeroDuration(), [] {});  // wakes them
    workers_.Run();
  }

  // Lets time pass until `begin` has had its callback run, and returns what with.
  template <class Result, class Begin>
  Result Await(Begin begin) {
    std::optional<Result> result;
    begin([&result](Result ended) { result = std::move(ended); });
    while (!result) Pass(absl::Milliseconds(10));
    return *std::move(result);
  }

  MemberOutcome Change(const MemberChange& change, bool handed_on = false) {
    return Await<MemberOutcome>(
        [&](auto done) { changes_.Change(change, Deadline(), handed_on, done); });
  }
  TransferOutcome MoveLeader(NodeId to) {
    return Await<TransferOutcome>([&](auto done) { changes_.MoveLeader(to, Deadline(), done); });
  }
  void Resign() {
    Await<bool>([&](auto done) { changes_.Resign(Deadline(), [done] { done(true); }); });
  }

  absl::Duration Deadline() const { return clock_.Monotonic() + kPatience; }

  testing::ManualClock clock_;
  Log log_{{}, &clock_, [](absl::string_view) {}};
  testing::ManualWorkers workers_;
  group::LeaderDuties duties_{&clock_, workers_.New(group::Task::kLead)};
  Slot chosen_{100};
  uint64_t round_ = 0;
  StatusBoard board_{api::NodeStatus()};
  group::AppliedMembers members_{
      kSelf, ConfigurationHistory(Configuration({Voter(1), Voter(2), Voter(3)})), 0};

  std::function<void(const group::ReadableDone&)> on_read_ = [](const group::ReadableDone& done) {
    done(Failure::kNone);
  };
  std::function<Failure()> on_propose_ = [this] {
    Apply();
    return Failure::kNone;
  };
  std::function<void(NodeId)> on_transfer_ = [this](NodeId to) { Lead(to); };
  std::function<absl::StatusOr<MemberOutcome>()> on_ask_ = [] { return MemberOutcome(); };
  std::vector<ConfigurationChange> proposed_;
  std::vector<NodeId> handed_to_;
  std::vector<NodeId> asked_;
  MemberChanges changes_{
      {kSelf, kElection, 10},
      {&duties_, &members_, &board_, &log_, &clock_},
      {[this](absl::Duration, const group::ReadableDone& done) { on_read_(done); },
       [this](const std::string& payload, absl::Duration, const group::ProposeDone& done) {
         proposed_.push_back(*ConfigurationChange::Parse(payload));
         done({on_propose_(), {}});
       },
       [this](NodeId to) {
         handed_to_.push_back(to);
         on_transfer_(to);
       },
       [this](NodeId leader, const MemberChange&, absl::Duration, const auto& done) {
         asked_.push_back(leader);
         done(on_ask_());
       }}};
};

TEST_F(MemberChangesTest, TheLeaderProposesWhatFollowsFromTheNewestConfiguration) {
  const MemberOutcome outcome = Change(AddMember{{UrlOf(4)}, false});
  EXPECT_EQ(outcome.failure, Failure::kNone);
  EXPECT_EQ(outcome.refusal, MemberRefusal::kNone);
  ASSERT_EQ(proposed_.size(), 1u);
  EXPECT_EQ(proposed_[0].based_on, Slot());
  EXPECT_TRUE(proposed_[0].next.Contains(outcome.added));
  EXPECT_FALSE(proposed_[0].next.IsVoter(outcome.added));
  EXPECT_THAT(asked_, IsEmpty());
}

TEST_F(MemberChangesTest, RefusesWithoutProposing) {
  EXPECT_EQ(Change(RemoveMember{NodeId(9)}).refusal, MemberRefusal::kNotFound);
  EXPECT_THAT(proposed_, IsEmpty());
}

// As etcd, which wants to see a connection for five seconds.
TEST_F(MemberChangesTest, AVoterThatHasJustComeBackDoesNotCountYet) {
  board_.SetLink(NodeId(2), false, clock_.Monotonic());
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).refusal, MemberRefusal::kUnhealthy);
  board_.SetLink(NodeId(2), true, clock_.Monotonic());
  board_.SetLink(NodeId(2), true, clock_.Monotonic() + absl::Seconds(4));  // still the same
  clock_.Advance(5 * kElection - absl::Nanoseconds(1));
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).refusal, MemberRefusal::kUnhealthy);
  clock_.Advance(absl::Nanoseconds(1));
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).refusal, MemberRefusal::kNone);
}

// Of one that it has not heard yet a new leader's progress says that it is silent since the
// election. etcd, too, removes a member without a connection.
TEST_F(MemberChangesTest, ADeadVoterMayGoRightAfterAnElection) {
  board_.PublishProgress({{NodeId(2), 0, Slot(), 3}, {NodeId(3), 73, Slot(95), 0}});
  board_.SetLink(NodeId(2), false, clock_.Monotonic());
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).refusal, MemberRefusal::kNone);
}

// Refusals, too, must not come from a state that others know to be old.
TEST_F(MemberChangesTest, DecidesNothingWithoutAFreshRead) {
  on_read_ = [](const group::ReadableDone& done) { done(Failure::kTimeout); };
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).failure, Failure::kTimeout);
  EXPECT_EQ(Change(RemoveMember{NodeId(9)}).failure, Failure::kTimeout);
  EXPECT_THAT(proposed_, IsEmpty());
}

TEST_F(MemberChangesTest, AFollowerHandsTheChangeToItsLeaderOnce) {
  Lead(NodeId(3));
  on_ask_ = [] { return MemberOutcome{{}, MemberRefusal::kUnhealthy, {}, {}}; };
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).refusal, MemberRefusal::kUnhealthy);
  EXPECT_THAT(asked_, ElementsAre(NodeId(3)));
  // The node that took this one for the leader finds the right one by itself: no chains.
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}, /*handed_on=*/true).failure, Failure::kNoLeader);
  EXPECT_EQ(asked_.size(), 1u);
  EXPECT_THAT(proposed_, IsEmpty());
}

TEST_F(MemberChangesTest, AsksAgainWhenTheLeaderTurnsOutToBeNone) {
  Lead(NodeId(3));
  on_ask_ = [this]() -> absl::StatusOr<MemberOutcome> {
    if (asked_.size() == 1) return absl::FailedPreconditionError("it does not lead");
    if (asked_.size() == 2) return MemberOutcome{Failure::kNoLeader, {}, {}, {}};
    return MemberOutcome();
  };
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kNone);
  EXPECT_EQ(asked_.size(), 3u);
}

TEST_F(MemberChangesTest, AChangeWhoseAnswerIsLostIsNotMadeTwice) {
  Lead(NodeId(3));
  on_ask_ = [] { return absl::UnavailableError("the connection broke"); };
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kTimeoutLeaderFailed);
  EXPECT_EQ(asked_.size(), 1u);
}

TEST_F(MemberChangesTest, AChangeThatTheNodesStopCutsOffSaysSo) {
  Lead(NodeId(3));
  on_ask_ = [] { return absl::CancelledError("the node stops"); };
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kStopped);
}

TEST_F(MemberChangesTest, WaitsForALeaderUntilTheDeadline) {
  Lead(NodeId());
  const absl::Duration deadline = Deadline();
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kNoLeader);
  EXPECT_EQ(clock_.Monotonic(), deadline);
}

TEST_F(MemberChangesTest, ComputesAnewWhenAnotherChangeCameFirst) {
  on_propose_ = [this] {
    if (proposed_.size() == 1) {
      const ConfigurationChange ours = proposed_[0];
      proposed_[0] = {Slot(), Configuration({Voter(1), Voter(3)})};
      Apply();
      proposed_[0] = ours;
      return Failure::kSuperseded;
    }
    Apply();
    return Failure::kNone;
  };
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).failure, Failure::kNone);
  ASSERT_EQ(proposed_.size(), 2u);
  EXPECT_EQ(proposed_[1].based_on, Slot(101));
  EXPECT_FALSE(proposed_[1].next.Contains(NodeId(2))) << "the other change is kept";
}

TEST_F(MemberChangesTest, OneChangeAtATime) {
  // The change before is chosen at 101 and in force from 105 on.
  proposed_ = {{Slot(), Configuration({Voter(1), Voter(3)})}};
  Apply();
  proposed_.clear();
  chosen_ = Slot(103);
  Lead(kSelf);
  int reads = 0;
  on_read_ = [&](const group::ReadableDone& done) {
    if (++reads == 3) {
      EXPECT_THAT(proposed_, IsEmpty());
      chosen_ = Slot(104);
      Lead(kSelf);
    }
    done(Failure::kNone);
  };
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).failure, Failure::kNone);
  EXPECT_EQ(proposed_.size(), 1u);
}

TEST_F(MemberChangesTest, ALeaderToBeRemovedTransfersAndGoesThroughTheNewOne) {
  EXPECT_EQ(Change(RemoveMember{kSelf}).failure, Failure::kNone);
  EXPECT_THAT(handed_to_, ElementsAre(NodeId(3))) << "who has least to catch up";
  EXPECT_THAT(asked_, ElementsAre(NodeId(3)));
  EXPECT_THAT(proposed_, IsEmpty());
}

TEST_F(MemberChangesTest, NoLeadershipGoesToAMemberThatIsNotThere) {
  board_.PublishProgress({{NodeId(2), 72, Slot(90), 0}, {NodeId(3), 73, Slot(95), 11}});
  Resign();
  EXPECT_THAT(handed_to_, ElementsAre(NodeId(2)));
}

TEST_F(MemberChangesTest, ResignsWithoutWaitingForThoseWhoAreGone) {
  board_.PublishProgress({{NodeId(2), 72, Slot(90), 11}, {NodeId(3), 73, Slot(95), 11}});
  Resign();
  Lead(NodeId(2));
  Resign();
  EXPECT_THAT(handed_to_, IsEmpty());
}

TEST_F(MemberChangesTest, ALeaderThatNobodyReplacesGoesByItself) {
  on_transfer_ = [this](NodeId) { clock_.Advance(kElection); };
  EXPECT_EQ(Change(RemoveMember{kSelf}).failure, Failure::kNone);
  EXPECT_EQ(handed_to_.size(), 1u);
  ASSERT_EQ(proposed_.size(), 1u);
  EXPECT_FALSE(proposed_[0].next.Contains(kSelf));
}

TEST_F(MemberChangesTest, GivesWhoWaitsForItsVoteTheVoteOnceItHasCaughtUp) {
  proposed_ = {{Slot(), Configuration({Voter(1), Voter(2), Voter(3),
                                       NonVoting(4, /*votes_when_ready=*/true)})}};
  Apply();
  proposed_.clear();
  board_.Introduce(NodeId(4), {"n4", {}});
  board_.SetLink(NodeId(4), true, clock_.Monotonic());
  board_.PublishProgress({{NodeId(4), 74, chosen_, 0}});
  Pass(kElection / 4);
  ASSERT_EQ(proposed_.size(), 1u);
  EXPECT_TRUE(proposed_[0].next.IsVoter(NodeId(4)));
  EXPECT_EQ(proposed_[0].next.Find(NodeId(4))->incarnation, 74u);
}

TEST_F(MemberChangesTest, MovesTheLeader) {
  EXPECT_EQ(MoveLeader(NodeId(9)), TransferOutcome::kBadTransferee);
  EXPECT_EQ(MoveLeader(kSelf), TransferOutcome::kDone);
  EXPECT_THAT(handed_to_, IsEmpty());
  EXPECT_EQ(MoveLeader(NodeId(2)), TransferOutcome::kDone);
  EXPECT_THAT(handed_to_, ElementsAre(NodeId(2)));
  EXPECT_EQ(MoveLeader(NodeId(3)), TransferOutcome::kNotLeader);
}

TEST_F(MemberChangesTest, SaysWhenNobodyTakesOver) {
  on_transfer_ = [this](NodeId) { clock_.Advance(kElection); };
  EXPECT_EQ(MoveLeader(NodeId(2)), TransferOutcome::kTimeout);
}

TEST_F(MemberChangesTest, StoppingFailsWhatWaitsAndWhatComesLater) {
  Lead(NodeId());
  std::vector<Failure> failures;
  const auto note = [&](const MemberOutcome& outcome) { failures.push_back(outcome.failure); };
  changes_.Change(RemoveMember{NodeId(2)}, Deadline(), false, note);
  EXPECT_THAT(failures, IsEmpty());
  duties_.Refuse();
  changes_.Change(RemoveMember{NodeId(3)}, Deadline(), false, note);
  EXPECT_THAT(failures, ElementsAre(Failure::kStopped, Failure::kStopped));
}

// Each of them looks again and again, on the one worker that the leader's duties have.
TEST_F(MemberChangesTest, TooManyThatWaitAreRefused) {
  Lead(NodeId());
  std::vector<Failure> answers;
  const auto change = [&] {
    changes_.Change(RemoveMember{NodeId(2)}, Deadline(), /*handed_on=*/false,
                    [&](const MemberOutcome& outcome) { answers.push_back(outcome.failure); });
  };
  for (int i = 0; i < 257; ++i) change();
  EXPECT_THAT(answers, ElementsAre(Failure::kOverloaded));
  Pass(kPatience);
  EXPECT_EQ(answers.size(), 257);
  change();
  EXPECT_EQ(answers.size(), 257) << "there is room again";
  Pass(kPatience);
}

}  // namespace
}  // namespace synod::node
