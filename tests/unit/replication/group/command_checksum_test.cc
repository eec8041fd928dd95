// Tests that a command that is damaged in a member's memory is never logged or voted for.
#include <gtest/gtest.h>

#include <string>

#include "tests/unit/replication/group/group_harness.h"

namespace synod::group {
namespace {

class CommandChecksumTest : public ::testing::Test {
 protected:
  static constexpr NodeId kPeer{2};
  static constexpr paxos::Ballot kPeerBallot{1, kPeer};

  static paxos::Command Intact(paxos::CommandKind kind = paxos::CommandKind::kRequest) {
    return {{kPeer, 1}, "balance=1000", kind};
  }
  static paxos::Command Damaged() {
    paxos::Command command = Intact();
    command.payload = "balance=9000";
    return command;
  }
  static paxos::Value Batch(const paxos::Command& command) {
    return paxos::Value::FromCommands({command});
  }
  // Flips a bit in the bytes that all copies of `value` share.
  static void DamageInMemory(const paxos::Value& value) {
    const_cast<char&>(value.Commands().front().payload.front()) ^= 1;
  }

  void Deliver(const paxos::MessageBody& body) {
    group_.Receive(kPeer, {body});
    group_.Run();
  }
  paxos::Ballot StartElection() {
    Deliver(paxos::Heartbeat{kPeerBallot, Slot(), 0, Slot()});
    Deliver(paxos::TakeOver{kPeerBallot});
    return group_.TakeSent<paxos::Prepare>().at(0).ballot;
  }
  paxos::Ballot Elect() {
    const paxos::Ballot ballot = StartElection();
    Deliver(paxos::Promise{ballot, Slot(), {}});
    EXPECT_FALSE(group_.TakeSent<paxos::Accept>().empty());
    return ballot;
  }

  GroupHarness group_;
};

TEST_F(CommandChecksumTest, DetectsEveryFlippedBit) {
  for (const paxos::Value& value : {paxos::Value::FromCommands({Intact(), {{kPeer, 2}, "second"}}),
                                    Batch(Intact(paxos::CommandKind::kConfiguration))}) {
    ASSERT_TRUE(paxos::Value::IsIntact(value.bytes()));
    ASSERT_TRUE(paxos::Value::Parse(std::string(value.bytes())).ok());
    for (size_t bit = 0; bit < 8 * value.bytes().size(); ++bit) {
      std::string bytes(value.bytes());
      bytes[bit / 8] ^= static_cast<char>(1 << (bit % 8));
      EXPECT_FALSE(paxos::Value::IsIntact(bytes)) << bit;
    }
  }
}

TEST_F(CommandChecksumTest, OriginAddsChecksum) {
  Deliver(paxos::Heartbeat{kPeerBallot, Slot(), 0, Slot()});
  group_->Propose(paxos::CommandKind::kRequest, "a", MonotonicTime::InfiniteFuture(),
                  [](const ProposeOutcome&) {});
  group_.Run();
  const paxos::Command command = group_.TakeSent<paxos::Forward>().at(0).commands.at(0);
  EXPECT_TRUE(paxos::IsIntact(command));
}

TEST_F(CommandChecksumTest, LeaderProposesOnlyIntactCommands) {
  Deliver(paxos::Forward{Elect(), 1, 1, {Damaged(), Intact()}});
  EXPECT_EQ(group_.TakeSent<paxos::Accept>().at(0).value.bytes(), Batch(Intact()).bytes());
}

TEST_F(CommandChecksumTest, AcceptorVotesOnlyForIntactValue) {
  const prometheus::Counter& counter = group_->deps().metrics->damaged_commands;
  const double count = counter.Value();
  Deliver(paxos::Accept{kPeerBallot, Slot(1), Batch(Damaged()), Slot()});
  EXPECT_TRUE(group_.TakeSent<paxos::Accepted>().empty());
  EXPECT_EQ(counter.Value(), count + 1);
  Deliver(paxos::Accept{kPeerBallot, Slot(1), Batch(Intact()), Slot()});
  EXPECT_EQ(group_.TakeSent<paxos::Accepted>().size(), 1u);
}

TEST_F(CommandChecksumTest, LearnsOnlyIntactValue) {
  Deliver(paxos::Learned{{{Slot(1), Batch(Damaged())}}, Slot(1)});
  EXPECT_EQ(group_->applier().applied(), Slot());
  Deliver(paxos::Learned{{{Slot(1), Batch(Intact())}}, Slot(1)});
  EXPECT_EQ(group_->applier().applied(), Slot(1));
}

TEST_F(CommandChecksumTest, CandidateIgnoresPromiseWithDamagedVote) {
  Deliver(paxos::Promise{StartElection(), Slot(), {{Slot(1), kPeerBallot, Batch(Damaged())}}});
  EXPECT_TRUE(group_.TakeSent<paxos::Accept>().empty());
}

TEST_F(CommandChecksumTest, LeaderStopsInsteadOfRetransmittingDamagedValue) {
  Deliver(paxos::Forward{Elect(), 1, 1, {Intact()}});
  DamageInMemory(group_.TakeSent<paxos::Accept>().at(0).value);
  const auto wait = [&] {
    for (int i = 0; i < 200; ++i) group_.AdvanceTime(absl::Milliseconds(10));
  };
  EXPECT_DEATH(wait(), "verifying a command");
}

TEST_F(CommandChecksumTest, AcceptorStopsInsteadOfReportingDamagedVote) {
  const paxos::Value value = Batch(Intact());
  Deliver(paxos::Accept{kPeerBallot, Slot(1), value, Slot()});
  DamageInMemory(value);
  const paxos::Prepare prepare{{2, kPeer}, Slot()};
  EXPECT_DEATH(Deliver(prepare), "verifying a command");
}

}  // namespace
}  // namespace synod::group
