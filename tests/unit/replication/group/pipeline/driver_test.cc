// Tests the driver, which feeds messages and commands to the Paxos replica. The tests use a real
// replica. They check that the driver sheds load, fails pending requests after a leader change, and
// sends no replies until the log is synced.
#include "services/replication/group/pipeline/driver.h"

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "tests/unit/replication/group/group_harness.h"

namespace synod::group {
namespace {

constexpr NodeId kLeader(2);
constexpr size_t kRejectThresholdBytes = 5'000;
constexpr size_t kDropThresholdBytes = 12'000;

paxos::Ballot BallotOf(uint64_t round, NodeId node) {
  return {round, node};
}

paxos::Command CommandOfSize(size_t bytes) {
  return {{NodeId(3), 1}, std::string(bytes, 'x')};
}

class DriverTest : public ::testing::Test {
 protected:
  // Makes the replica a follower of `ballot.node`.
  void BecomeFollower(paxos::Ballot ballot) {
    group_.Receive(ballot.node, {paxos::Heartbeat{ballot, Slot(), 1, Slot()}});
    group_.Run();
    group_.TakeSent<paxos::HeartbeatReply>();
  }

  // Pauses the log writer and queues a value of `bytes` bytes for it to write.
  void BuildLogBacklog(size_t bytes) {
    BecomeFollower(ballot_);
    group_.Hold(WorkerKind::kLog);
    group_.Receive(kLeader,
                   {paxos::Accept{ballot_, Slot(1),
                                  paxos::Value::FromCommands({CommandOfSize(bytes)}), Slot()}});
    group_.Run();
  }

  // Delivers five messages of different types in a single batch. Under load, the driver may drop
  // the Accept and Learned messages, because they carry values.
  void ReceiveMixedMessages() {
    group_.Receive(
        kLeader,
        {paxos::PreVote{ballot_, Slot()}, paxos::Accept{ballot_, Slot(2), paxos::Value(), Slot()},
         paxos::Learned{{}, Slot()}, paxos::Forward{ballot_, 1, 1, {CommandOfSize(1)}},
         paxos::Heartbeat{ballot_, Slot(), 2, Slot()}});
    group_.Run();
  }

  // Proposes a command. When the proposal completes, its outcome is stored in the returned
  // optional.
  std::shared_ptr<std::optional<Failure>> Propose() {
    auto failure = std::make_shared<std::optional<Failure>>();
    group_->Propose(paxos::CommandKind::kRequest, "command", MonotonicTime::InfiniteFuture(),
                    [failure](const ProposeOutcome& outcome) { *failure = outcome.failure; });
    return failure;
  }

  const paxos::Ballot ballot_ = BallotOf(5, kLeader);
  GroupHarness group_{nullptr, kRejectThresholdBytes, kDropThresholdBytes};
};

TEST_F(DriverTest, RepliesOnlyAfterLogSync) {
  group_.Hold(WorkerKind::kLog);
  group_.Receive(kLeader, {paxos::Prepare{ballot_, Slot()},
                           paxos::Accept{ballot_, Slot(1), paxos::Value(), Slot()}});
  group_.Run();
  EXPECT_TRUE(group_.TakeSent<paxos::Promise>().empty());
  EXPECT_TRUE(group_.TakeSent<paxos::Accepted>().empty());
  group_.Release(WorkerKind::kLog);
  group_.Run();
  EXPECT_EQ(group_.TakeSent<paxos::Promise>().size(), 1u);
  EXPECT_EQ(group_.TakeSent<paxos::Accepted>().size(), 1u);
}

TEST_F(DriverTest, DropsNoMessagesWithoutLogBacklog) {
  BecomeFollower(ballot_);
  ReceiveMixedMessages();
  EXPECT_EQ(group_.TakeSent<paxos::Accepted>().size(), 1u);
  EXPECT_EQ(group_.dropped_message_count(), 0u);
}

TEST_F(DriverTest, RejectsCommandsWhenLogBacklogReachesThreshold) {
  BuildLogBacklog(kRejectThresholdBytes);
  ReceiveMixedMessages();
  EXPECT_EQ(group_.TakeSent<paxos::HeartbeatReply>().size(), 1u);
  EXPECT_EQ(group_.dropped_message_count(), 0u);
  const auto rejected_result = Propose();
  group_.Run();
  EXPECT_EQ(*rejected_result, Failure::kOverloaded);

  group_.Release(WorkerKind::kLog);
  group_.Run();
  EXPECT_EQ(group_.TakeSent<paxos::Accepted>().size(), 2u);
  const auto admitted_result = Propose();
  group_.Run();
  EXPECT_EQ(*admitted_result, std::nullopt);
  EXPECT_EQ(group_.TakeSent<paxos::Forward>().size(), 1u);
}

// Heartbeats and election messages must still be processed. Otherwise an overload would turn into
// an outage.
TEST_F(DriverTest, DropsMessagesWithValuesWhenLogBacklogIsLarge) {
  BuildLogBacklog(kDropThresholdBytes);
  ReceiveMixedMessages();
  EXPECT_EQ(group_.TakeSent<paxos::PreVoteReply>().size(), 1u);
  EXPECT_EQ(group_.TakeSent<paxos::HeartbeatReply>().size(), 1u);
  EXPECT_EQ(group_.dropped_message_count(), 2u);
  group_.Release(WorkerKind::kLog);
  group_.Run();
  EXPECT_EQ(group_.TakeSent<paxos::Accepted>().size(), 1u)
      << "only the Accept that created the backlog should be acknowledged";
}

// The driver must report the rejection right away. Otherwise the client would have to wait until
// its deadline.
TEST_F(DriverTest, FailsCommandImmediatelyIfLeaderRejectsIt) {
  BecomeFollower(ballot_);
  const auto rejected_result = Propose();
  const auto admitted_result = Propose();
  group_.Run();
  const auto forwards = group_.TakeSent<paxos::Forward>();
  ASSERT_EQ(forwards.size(), 1u);
  group_.Receive(kLeader, {paxos::CommandsRejected{{forwards[0].commands[0].id.sequence}}});
  group_.Run();
  EXPECT_EQ(*rejected_result, Failure::kOverloaded);
  EXPECT_EQ(*admitted_result, std::nullopt);
}

// After a leader change, the driver issues a linearizable read through the new leader. When that
// read completes or times out, the driver reports an error for each pending command that it sent to
// the old leader. Commands that were forwarded to the new leader must not be affected.
TEST_F(DriverTest, LeaderChangeFailsOnlyCommandsSentToOldLeader) {
  const NodeId new_leader(3);
  const paxos::Ballot new_ballot = BallotOf(6, new_leader);
  BecomeFollower(ballot_);
  const auto old_command_result = Propose();
  group_.Run();
  EXPECT_EQ(group_.TakeSent<paxos::Forward>().size(), 1u);

  // The new leader's first heartbeat and the next command are processed in the same batch.
  group_.Receive(new_leader, {paxos::Heartbeat{new_ballot, Slot(), 1, Slot()}});
  const auto new_command_result = Propose();
  group_.Run();
  const auto read_requests = group_.TakeSent<paxos::ReadRequest>();
  ASSERT_EQ(read_requests.size(), 1u);
  EXPECT_EQ(read_requests[0].ballot, new_ballot);
  group_.Receive(new_leader, {paxos::ReadReply{read_requests[0].read_id, Slot()}});
  group_.Run();
  EXPECT_EQ(*old_command_result, Failure::kTimeoutLeaderFailed);
  EXPECT_EQ(*new_command_result, std::nullopt);
}

TEST_F(DriverTest, FailsCommandSentToOldLeaderIfReadFromNewLeaderTimesOut) {
  BecomeFollower(ballot_);
  const auto old_command_result = Propose();
  group_.Run();
  for (int i = 0; i < 150; ++i) {
    BecomeFollower(BallotOf(6, NodeId(3)));
    group_.AdvanceTime(absl::Milliseconds(100));
  }
  EXPECT_EQ(*old_command_result, Failure::kTimeoutLeaderFailed);
}

TEST_F(DriverTest, LastMessagesOfDeadLeaderDoNotDelayPreVote) {
  BecomeFollower(ballot_);
  group_.Receive(kLeader, {paxos::Heartbeat{ballot_, Slot(), 0, Slot()}});
  group_->OnPeerDown(kLeader);
  const auto result = Propose();
  group_.Run();
  EXPECT_EQ(group_.TakeSent<paxos::PreVote>().size(), 2u);
  EXPECT_TRUE(group_.TakeSent<paxos::Forward>().empty());
  EXPECT_EQ(*result, std::nullopt) << "the command must wait for the next leader";
}

TEST_F(DriverTest, RejectsCallsIfNoLeaderIsFoundInTime) {
  const auto write_result = Propose();
  std::optional<Failure> read_result;
  group_->AwaitReadable(MonotonicTime::InfiniteFuture(),
                        [&read_result](Failure failure) { read_result = failure; });
  group_.Run();
  EXPECT_EQ(*write_result, std::nullopt);
  group_.AdvanceTime(absl::Seconds(4));
  EXPECT_EQ(*write_result, Failure::kNoLeader);
  EXPECT_EQ(read_result, Failure::kNoLeader);
  const auto next_result = Propose();
  group_.Run();
  EXPECT_EQ(*next_result, Failure::kNoLeader)
      << "later calls must fail without waiting for a leader";
}

TEST_F(DriverTest, CompletesFailedReadsOnCompletionWorker) {
  constexpr int kReadCount = 20'000;
  int completed_read_count = 0;
  group_.Hold(WorkerKind::kCompletion);
  for (int i = 0; i < kReadCount; ++i) {
    group_->AwaitReadable(MonotonicTime::InfiniteFuture(),
                          [&completed_read_count](Failure) { ++completed_read_count; });
  }
  group_.AdvanceTime(absl::Seconds(4));
  EXPECT_EQ(completed_read_count, 0);
  group_.Release(WorkerKind::kCompletion);
  group_.Run();
  EXPECT_EQ(completed_read_count, kReadCount);
}

TEST_F(DriverTest, StopFailsPendingCalls) {
  const auto write_result = Propose();
  group_.Run();
  group_->Stop();
  EXPECT_EQ(*write_result, Failure::kStopped);
  EXPECT_EQ(*Propose(), Failure::kStopped);
}

}  // namespace
}  // namespace synod::group
