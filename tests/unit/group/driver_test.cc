// The driver around the real core: what it refuses and drops under overload, which calls
// fail when the leader changes, and what waits for the log.
#include "services/group/driver.h"

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "tests/unit/group/lone_group.h"

namespace synod::group {
namespace {

constexpr NodeId kLeader(2);
constexpr size_t kRefuseAbove = 5'000;
constexpr size_t kDropAbove = 12'000;

paxos::Ballot BallotOf(uint64_t round, NodeId node) {
  return {round, node};
}

paxos::Command CommandOf(size_t bytes) {
  return {{NodeId(3), 1}, std::string(bytes, 'x')};
}

class DriverTest : public ::testing::Test {
 protected:
  // Follows node 2 at this ballot.
  void Follow(paxos::Ballot ballot) {
    group_.Receive(ballot.node, {paxos::Heartbeat{ballot, Slot(), 1, Slot()}});
    group_.Run();
    group_.TakeSent<paxos::HeartbeatReply>();
  }

  // The log stands still with so much to write.
  void FallBehind(size_t bytes) {
    Follow(ballot_);
    group_.Hold(Task::kLog);
    group_.Receive(kLeader, {paxos::Accept{ballot_, Slot(1),
                                           paxos::Value::OfCommands({CommandOf(bytes)}), Slot()}});
    group_.Run();
  }

  // One of each kind that matters, taken together.
  void ReceiveOneOfEach() {
    group_.Receive(
        kLeader,
        {paxos::Probe{ballot_, Slot()}, paxos::Accept{ballot_, Slot(2), paxos::Value(), Slot()},
         paxos::Learned{{}, Slot()}, paxos::Forward{ballot_, 1, 1, {CommandOf(1)}},
         paxos::Heartbeat{ballot_, Slot(), 2, Slot()}});
    group_.Run();
  }

  // What becomes of the command stands in the result.
  std::shared_ptr<std::optional<Failure>> Propose() {
    auto failure = std::make_shared<std::optional<Failure>>();
    group_->Propose(paxos::CommandKind::kRequest, "command", absl::InfiniteDuration(),
                    [failure](const ProposeOutcome& outcome) { *failure = outcome.failure; });
    return failure;
  }

  const paxos::Ballot ballot_ = BallotOf(5, kLeader);
  LoneGroup group_{nullptr, kRefuseAbove, kDropAbove};
};

TEST_F(DriverTest, NothingIsPromisedBeforeTheLogHasIt) {
  group_.Hold(Task::kLog);
  group_.Receive(kLeader, {paxos::Prepare{ballot_, Slot()},
                           paxos::Accept{ballot_, Slot(1), paxos::Value(), Slot()}});
  group_.Run();
  EXPECT_TRUE(group_.TakeSent<paxos::Promise>().empty());
  EXPECT_TRUE(group_.TakeSent<paxos::Accepted>().empty());
  group_.LetGo(Task::kLog);
  group_.Run();
  EXPECT_EQ(group_.TakeSent<paxos::Promise>().size(), 1u);
  EXPECT_EQ(group_.TakeSent<paxos::Accepted>().size(), 1u);
}

TEST_F(DriverTest, WithoutABacklogEverythingGetsThrough) {
  Follow(ballot_);
  ReceiveOneOfEach();
  EXPECT_EQ(group_.TakeSent<paxos::Accepted>().size(), 1u);
  EXPECT_EQ(group_.dropped(), 0u);
}

TEST_F(DriverTest, ABacklogRefusesCommands) {
  FallBehind(kRefuseAbove);
  ReceiveOneOfEach();
  EXPECT_EQ(group_.TakeSent<paxos::HeartbeatReply>().size(), 1u);
  EXPECT_EQ(group_.dropped(), 0u);
  const auto refused = Propose();
  group_.Run();
  EXPECT_EQ(*refused, Failure::kOverloaded);

  group_.LetGo(Task::kLog);
  group_.Run();
  EXPECT_EQ(group_.TakeSent<paxos::Accepted>().size(), 2u);
  const auto taken = Propose();
  group_.Run();
  EXPECT_EQ(*taken, std::nullopt);
  EXPECT_EQ(group_.TakeSent<paxos::Forward>().size(), 1u);
}

// Without heartbeats and votes overload would become an outage.
TEST_F(DriverTest, AGreatBacklogDropsValuesToo) {
  FallBehind(kDropAbove);
  ReceiveOneOfEach();
  EXPECT_EQ(group_.TakeSent<paxos::ProbeReply>().size(), 1u);
  EXPECT_EQ(group_.TakeSent<paxos::HeartbeatReply>().size(), 1u);
  EXPECT_EQ(group_.dropped(), 2u);
  group_.LetGo(Task::kLog);
  group_.Run();
  EXPECT_EQ(group_.TakeSent<paxos::Accepted>().size(), 1u) << "for the one before";
}

// Its client would wait for its deadline otherwise.
TEST_F(DriverTest, WhatTheLeaderRefusesIsRefusedAtOnce) {
  Follow(ballot_);
  const auto refused = Propose();
  const auto taken = Propose();
  group_.Run();
  const auto forwards = group_.TakeSent<paxos::Forward>();
  ASSERT_EQ(forwards.size(), 1u);
  group_.Receive(kLeader, {paxos::Refusal{{forwards[0].commands[0].id.sequence}}});
  group_.Run();
  EXPECT_EQ(*refused, Failure::kOverloaded);
  EXPECT_EQ(*taken, std::nullopt);
}

// A command that went to the new leader is not lost because the old one is.
TEST_F(DriverTest, ANewLeaderFailsWhatWentToTheOldOneAlone) {
  const NodeId new_leader(3);
  const paxos::Ballot newer = BallotOf(6, new_leader);
  Follow(ballot_);
  const auto lost = Propose();
  group_.Run();
  EXPECT_EQ(group_.TakeSent<paxos::Forward>().size(), 1u);

  // The new leader's first heartbeat and a command for it are taken together.
  group_.Receive(new_leader, {paxos::Heartbeat{newer, Slot(), 1, Slot()}});
  const auto kept = Propose();
  group_.Run();
  const auto questions = group_.TakeSent<paxos::ReadRequest>();
  ASSERT_EQ(questions.size(), 1u);
  EXPECT_EQ(questions[0].ballot, newer);
  group_.Receive(new_leader, {paxos::ReadReply{questions[0].read_id, Slot()}});
  group_.Run();
  EXPECT_EQ(*lost, Failure::kTimeoutLeaderFailed);
  EXPECT_EQ(*kept, std::nullopt);
}

TEST_F(DriverTest, ALostCommandFailsEvenIfTheNewLeaderConfirmsNoRead) {
  Follow(ballot_);
  const auto lost = Propose();
  group_.Run();
  for (int i = 0; i < 150; ++i) {
    Follow(BallotOf(6, NodeId(3)));
    group_.Pass(absl::Milliseconds(100));
  }
  EXPECT_EQ(*lost, Failure::kTimeoutLeaderFailed);
}

TEST_F(DriverTest, WithoutALeaderCallsWaitAWhileAndAreThenRefused) {
  const auto write = Propose();
  std::optional<Failure> read;
  group_->AwaitReadable(absl::InfiniteDuration(), [&read](Failure failure) { read = failure; });
  group_.Run();
  EXPECT_EQ(*write, std::nullopt);
  group_.Pass(absl::Seconds(4));
  EXPECT_EQ(*write, Failure::kNoLeader);
  EXPECT_EQ(read, Failure::kNoLeader);
  const auto next = Propose();
  group_.Run();
  EXPECT_EQ(*next, Failure::kNoLeader) << "at once";
}

TEST_F(DriverTest, ReadsThatFailAreAnsweredByAnotherWorker) {
  constexpr int kReads = 20'000;
  int answered = 0;
  group_.Hold(Task::kAnswer);
  for (int i = 0; i < kReads; ++i) {
    group_->AwaitReadable(absl::InfiniteDuration(), [&answered](Failure) { ++answered; });
  }
  group_.Pass(absl::Seconds(4));
  EXPECT_EQ(answered, 0);
  group_.LetGo(Task::kAnswer);
  group_.Run();
  EXPECT_EQ(answered, kReads);
}

TEST_F(DriverTest, StoppingFailsWhatWaits) {
  const auto write = Propose();
  group_.Run();
  group_->Stop();
  EXPECT_EQ(*write, Failure::kStopped);
  EXPECT_EQ(*Propose(), Failure::kStopped);
}

}  // namespace
}  // namespace synod::group
