// Tests for the forwarding and ordering of membership changes. See membership_test.cc for the
// resulting configurations.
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
using group::MemberRejection;
using group::RemoveMember;
using paxos::ConfigMember;
using paxos::Configuration;
using paxos::ConfigurationChange;
using paxos::ConfigurationHistory;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr uint64_t kWindow = 4;
constexpr absl::Duration kTestElectionTimeout = absl::Seconds(1);
constexpr absl::Duration kTestRequestTimeout = absl::Seconds(60);
const NodeId kSelf(1);

class MemberChangesTest : public ::testing::Test {
 protected:
  MemberChangesTest() {
    tasks_.Start();
    SetLeader(kSelf);
    status_cache_.PublishProgress({{NodeId(2), 72, Slot(90), 0}, {NodeId(3), 73, Slot(95), 0}});
    for (const uint64_t id : {2, 3}) status_cache_.SetLink(NodeId(id), true, absl::ZeroDuration());
  }

  // Makes `leader` the serving leader. NodeId() means that there is no leader.
  void SetLeader(NodeId leader) {
    paxos::ReplicaStatus status;
    status.leader = leader;
    status.leader_ballot = {++round_, leader};
    status.leader_serving = leader == kSelf;
    status.chosen_through = chosen_;
    status_cache_.Publish(status, clock_.Monotonic());
    tasks_.OnStatus(status);
  }

  // Chooses and applies the last proposed change, and advances to the slot where it takes effect.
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
    SetLeader(kSelf);
  }

  void AdvanceTime(absl::Duration time) {
    clock_.Advance(time);
    tasks_.RunAfter(absl::ZeroDuration(), [] {});  // Wakes the task worker.
    workers_.Run();
  }

  // Calls `begin` and advances the clock until its callback runs. Returns the callback's argument.
  template <class Result, class Begin>
  Result Await(Begin begin) {
    std::optional<Result> result;
    begin([&result](Result value) { result = std::move(value); });
    while (!result) AdvanceTime(absl::Milliseconds(10));
    return *std::move(result);
  }

  MemberOutcome Change(const MemberChange& change, bool forwarded = false) {
    return Await<MemberOutcome>(
        [&](auto done) { changes_.Change(change, Deadline(), forwarded, done); });
  }
  TransferOutcome MoveLeader(NodeId to) {
    return Await<TransferOutcome>([&](auto done) { changes_.MoveLeader(to, Deadline(), done); });
  }
  void Resign() {
    Await<bool>([&](auto done) { changes_.Resign(Deadline(), [done] { done(true); }); });
  }

  absl::Duration Deadline() const { return clock_.Monotonic() + kTestRequestTimeout; }

  testing::ManualClock clock_;
  Logger log_{{}, &clock_, [](absl::string_view) {}};
  testing::ManualWorkers workers_;
  group::LeaderTasks tasks_{&clock_, workers_.New(group::Task::kLead)};
  Slot chosen_{100};
  uint64_t round_ = 0;
  StatusCache status_cache_{api::NodeStatus()};
  group::AppliedMembers members_{
      kSelf, ConfigurationHistory(Configuration({Voter(1), Voter(2), Voter(3)})), 0};

  std::function<void(const group::ReadableDone&)> on_read_ = [](const group::ReadableDone& done) {
    done(Failure::kNone);
  };
  std::function<Failure()> on_propose_ = [this] {
    Apply();
    return Failure::kNone;
  };
  std::function<void(NodeId)> on_transfer_ = [this](NodeId to) { SetLeader(to); };
  std::function<absl::StatusOr<MemberOutcome>()> on_forward_ = [] { return MemberOutcome(); };
  std::vector<ConfigurationChange> proposed_;
  std::vector<NodeId> transferred_to_;
  std::vector<NodeId> forwarded_to_;
  MemberChanges changes_{
      {kSelf, kTestElectionTimeout, 10},
      {&tasks_, &members_, &status_cache_, &log_, &clock_},
      {[this](absl::Duration, const group::ReadableDone& done) { on_read_(done); },
       [this](const std::string& payload, absl::Duration, const group::ProposeDone& done) {
         proposed_.push_back(*ConfigurationChange::Parse(payload));
         done({on_propose_(), {}});
       },
       [this](NodeId to) {
         transferred_to_.push_back(to);
         on_transfer_(to);
       },
       [this](NodeId leader, const MemberChange&, absl::Duration, const auto& done) {
         forwarded_to_.push_back(leader);
         done(on_forward_());
       }}};
};

TEST_F(MemberChangesTest, LeaderProposesChangeBasedOnLatestConfiguration) {
  const MemberOutcome outcome = Change(AddMember{{UrlOf(4)}, false});
  EXPECT_EQ(outcome.failure, Failure::kNone);
  EXPECT_EQ(outcome.rejection, MemberRejection::kNone);
  ASSERT_EQ(proposed_.size(), 1u);
  EXPECT_EQ(proposed_[0].based_on, Slot());
  EXPECT_TRUE(proposed_[0].next.Contains(outcome.added));
  EXPECT_FALSE(proposed_[0].next.IsVoter(outcome.added));
  EXPECT_THAT(forwarded_to_, IsEmpty());
}

TEST_F(MemberChangesTest, RejectsInvalidChangeWithoutProposing) {
  EXPECT_EQ(Change(RemoveMember{NodeId(9)}).rejection, MemberRejection::kNotFound);
  EXPECT_THAT(proposed_, IsEmpty());
}

// Matches etcd, which requires a connection to have been up for five seconds.
TEST_F(MemberChangesTest, RecentlyReconnectedVoterCountsAsUnhealthy) {
  status_cache_.SetLink(NodeId(2), false, clock_.Monotonic());
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).rejection, MemberRejection::kUnhealthy);
  status_cache_.SetLink(NodeId(2), true, clock_.Monotonic());
  // Repeated reports do not reset the connection's age.
  status_cache_.SetLink(NodeId(2), true, clock_.Monotonic() + absl::Seconds(4));
  clock_.Advance(5 * kTestElectionTimeout - absl::Nanoseconds(1));
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).rejection, MemberRejection::kUnhealthy);
  clock_.Advance(absl::Nanoseconds(1));
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).rejection, MemberRejection::kNone);
}

// A new leader measures a member's silence only from the election, so a dead member still appears
// responsive. Like etcd, allow removing a member that is not connected.
TEST_F(MemberChangesTest, AllowsRemovingDeadVoterRightAfterElection) {
  status_cache_.PublishProgress({{NodeId(2), 0, Slot(), 3}, {NodeId(3), 73, Slot(95), 0}});
  status_cache_.SetLink(NodeId(2), false, clock_.Monotonic());
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).rejection, MemberRejection::kNone);
}

// Even a rejection must not be based on stale state.
TEST_F(MemberChangesTest, RequiresLinearizableReadBeforeDeciding) {
  on_read_ = [](const group::ReadableDone& done) { done(Failure::kTimeout); };
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).failure, Failure::kTimeout);
  EXPECT_EQ(Change(RemoveMember{NodeId(9)}).failure, Failure::kTimeout);
  EXPECT_THAT(proposed_, IsEmpty());
}

TEST_F(MemberChangesTest, FollowerForwardsChangeAtMostOneHop) {
  SetLeader(NodeId(3));
  on_forward_ = [] { return MemberOutcome{{}, MemberRejection::kUnhealthy, {}, {}}; };
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).rejection, MemberRejection::kUnhealthy);
  EXPECT_THAT(forwarded_to_, ElementsAre(NodeId(3)));
  // A forwarded change is not forwarded again. The originating node locates the leader itself.
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}, /*forwarded=*/true).failure, Failure::kNoLeader);
  EXPECT_EQ(forwarded_to_.size(), 1u);
  EXPECT_THAT(proposed_, IsEmpty());
}

TEST_F(MemberChangesTest, RetriesWhenForwardedToNonLeader) {
  SetLeader(NodeId(3));
  on_forward_ = [this]() -> absl::StatusOr<MemberOutcome> {
    if (forwarded_to_.size() == 1) return absl::FailedPreconditionError("not the leader");
    if (forwarded_to_.size() == 2) return MemberOutcome{Failure::kNoLeader, {}, {}, {}};
    return MemberOutcome();
  };
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kNone);
  EXPECT_EQ(forwarded_to_.size(), 3u);
}

TEST_F(MemberChangesTest, DoesNotRetryAfterLostResponse) {
  SetLeader(NodeId(3));
  on_forward_ = [] { return absl::UnavailableError("connection reset"); };
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kTimeoutLeaderFailed);
  EXPECT_EQ(forwarded_to_.size(), 1u);
}

TEST_F(MemberChangesTest, ReportsStoppedWhenShutdownCancelsForwarding) {
  SetLeader(NodeId(3));
  on_forward_ = [] { return absl::CancelledError("shutting down"); };
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kStopped);
}

TEST_F(MemberChangesTest, WaitsForLeaderUntilDeadline) {
  SetLeader(NodeId());
  const absl::Duration deadline = Deadline();
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kNoLeader);
  EXPECT_EQ(clock_.Monotonic(), deadline);
}

TEST_F(MemberChangesTest, RecomputesSupersededChange) {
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

TEST_F(MemberChangesTest, WaitsForPreviousChangeToTakeEffect) {
  // The previous change is chosen in slot 101 and takes effect in slot 105.
  proposed_ = {{Slot(), Configuration({Voter(1), Voter(3)})}};
  Apply();
  proposed_.clear();
  chosen_ = Slot(103);
  SetLeader(kSelf);
  int reads = 0;
  on_read_ = [&](const group::ReadableDone& done) {
    if (++reads == 3) {
      EXPECT_THAT(proposed_, IsEmpty());
      chosen_ = Slot(104);
      SetLeader(kSelf);
    }
    done(Failure::kNone);
  };
  EXPECT_EQ(Change(AddMember{{UrlOf(4)}, false}).failure, Failure::kNone);
  EXPECT_EQ(proposed_.size(), 1u);
}

TEST_F(MemberChangesTest, LeaderTransfersLeadershipBeforeOwnRemoval) {
  EXPECT_EQ(Change(RemoveMember{kSelf}).failure, Failure::kNone);
  EXPECT_THAT(transferred_to_, ElementsAre(NodeId(3))) << "the most up-to-date voter";
  EXPECT_THAT(forwarded_to_, ElementsAre(NodeId(3)));
  EXPECT_THAT(proposed_, IsEmpty());
}

TEST_F(MemberChangesTest, DoesNotTransferToUnresponsiveMember) {
  status_cache_.PublishProgress({{NodeId(2), 72, Slot(90), 0}, {NodeId(3), 73, Slot(95), 11}});
  Resign();
  EXPECT_THAT(transferred_to_, ElementsAre(NodeId(2)));
}

TEST_F(MemberChangesTest, ResignSkipsTransferWithoutResponsiveVoter) {
  status_cache_.PublishProgress({{NodeId(2), 72, Slot(90), 11}, {NodeId(3), 73, Slot(95), 11}});
  Resign();
  SetLeader(NodeId(2));
  Resign();
  EXPECT_THAT(transferred_to_, IsEmpty());
}

TEST_F(MemberChangesTest, LeaderRemovesItselfWhenTransferFails) {
  on_transfer_ = [this](NodeId) { clock_.Advance(kTestElectionTimeout); };
  EXPECT_EQ(Change(RemoveMember{kSelf}).failure, Failure::kNone);
  EXPECT_EQ(transferred_to_.size(), 1u);
  ASSERT_EQ(proposed_.size(), 1u);
  EXPECT_FALSE(proposed_[0].next.Contains(kSelf));
}

TEST_F(MemberChangesTest, AutoPromotesCaughtUpLearner) {
  proposed_ = {{Slot(), Configuration({Voter(1), Voter(2), Voter(3),
                                       NonVoting(4, /*votes_when_ready=*/true)})}};
  Apply();
  proposed_.clear();
  status_cache_.SetIntroduction(NodeId(4), {"n4", {}});
  status_cache_.SetLink(NodeId(4), true, clock_.Monotonic());
  status_cache_.PublishProgress({{NodeId(4), 74, chosen_, 0}});
  AdvanceTime(kTestElectionTimeout / 4);
  ASSERT_EQ(proposed_.size(), 1u);
  EXPECT_TRUE(proposed_[0].next.IsVoter(NodeId(4)));
  EXPECT_EQ(proposed_[0].next.Find(NodeId(4))->incarnation, 74u);
}

TEST_F(MemberChangesTest, MovesLeader) {
  EXPECT_EQ(MoveLeader(NodeId(9)), TransferOutcome::kBadTransferee);
  EXPECT_EQ(MoveLeader(kSelf), TransferOutcome::kDone);
  EXPECT_THAT(transferred_to_, IsEmpty());
  EXPECT_EQ(MoveLeader(NodeId(2)), TransferOutcome::kDone);
  EXPECT_THAT(transferred_to_, ElementsAre(NodeId(2)));
  EXPECT_EQ(MoveLeader(NodeId(3)), TransferOutcome::kNotLeader);
}

TEST_F(MemberChangesTest, MoveLeaderTimesOutWithoutNewLeader) {
  on_transfer_ = [this](NodeId) { clock_.Advance(kTestElectionTimeout); };
  EXPECT_EQ(MoveLeader(NodeId(2)), TransferOutcome::kTimeout);
}

TEST_F(MemberChangesTest, ShutdownFailsPendingAndLaterChanges) {
  SetLeader(NodeId());
  std::vector<Failure> failures;
  const auto record = [&](const MemberOutcome& outcome) { failures.push_back(outcome.failure); };
  changes_.Change(RemoveMember{NodeId(2)}, Deadline(), false, record);
  EXPECT_THAT(failures, IsEmpty());
  tasks_.Shutdown();
  changes_.Change(RemoveMember{NodeId(3)}, Deadline(), false, record);
  EXPECT_THAT(failures, ElementsAre(Failure::kStopped, Failure::kStopped));
}

// The limit is needed because every pending change polls on the single LeaderTasks worker.
TEST_F(MemberChangesTest, RejectsTooManyPendingChanges) {
  SetLeader(NodeId());
  std::vector<Failure> results;
  const auto change = [&] {
    changes_.Change(RemoveMember{NodeId(2)}, Deadline(), /*forwarded=*/false,
                    [&](const MemberOutcome& outcome) { results.push_back(outcome.failure); });
  };
  for (int i = 0; i < 257; ++i) change();
  EXPECT_THAT(results, ElementsAre(Failure::kOverloaded));
  AdvanceTime(kTestRequestTimeout);
  EXPECT_EQ(results.size(), 257);
  change();
  EXPECT_EQ(results.size(), 257) << "the queue accepts changes again";
  AdvanceTime(kTestRequestTimeout);
}

}  // namespace
}  // namespace synod::node
