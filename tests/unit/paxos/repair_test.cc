// Tests for a single replica with a corrupt log. The rules are those of Alagappan et al.,
// "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018), section 3, adapted to ballots.
// A slot is "suspect" if the log may have lost the slot's newest record. `lost_votes` lists such
// slots. If the affected slots are unknown, `lost_through` is the highest ballot that a lost vote
// may have had. Whole clusters are covered by tests/scenarios and tests/sim/corruption.
#include <gtest/gtest.h>

#include <utility>
#include <vector>

#include "services/paxos/acceptor.h"
#include "tests/unit/paxos/replica_harness.h"

namespace synod::paxos {
namespace {

// A late Accept from a deposed leader must not overwrite a chosen value, even if an earlier slot is
// missing from the log.
TEST(RepairTest, IgnoresConflictingAcceptForChosenSlotAboveGap) {
  for (const bool is_same_value : {true, false}) {
    RecoveredState recovered = VoterState(BallotOf(3));
    recovered.lost_votes = {{Slot(1), Ballot()}};
    recovered.chosen = {{Slot(2), ValueOf("x")}};
    ReplicaHarness replica(1, std::move(recovered));
    replica.Receive(2, Accept{{7, NodeId(2)}, Slot(2), ValueOf(is_same_value ? "x" : "y"), Slot()});
    EXPECT_EQ(replica->TakeReady().records.empty(), !is_same_value);
  }
}

// The leader's chosen_through proves that the accepted value is chosen, but the slot is still
// suspect. The replica must learn the value again and write a new record. Otherwise it would not
// know the value after the next restart and could not send it to lagging peers.
TEST(RepairTest, RelearnsSuspectSlotEvenIfLeaderReportsItChosen) {
  for (const bool is_suspect : {false, true}) {
    RecoveredState recovered = VoterState(BallotOf(3));
    recovered.accepted = {{Slot(1), BallotOf(3), ValueOf("x")}};
    if (is_suspect) recovered.lost_votes = {{Slot(1), Ballot()}};
    ReplicaHarness replica(2, std::move(recovered));
    replica.Receive(1, Heartbeat{BallotOf(3), Slot(1), 0, Slot(), false});
    EXPECT_EQ(replica->status().chosen_through, is_suspect ? Slot() : Slot(1));
    if (!is_suspect) continue;
    replica.Receive(1, Learned{{{Slot(1), ValueOf("x")}}, Slot(1)});
    const Ready ready = replica->TakeReady();
    ASSERT_EQ(ready.records.size(), 1u);
    EXPECT_TRUE(std::holds_alternative<LearnedRecord>(ready.records[0]));
  }
}

TEST(RepairTest, NewVoteReplacesLostVote) {
  Acceptor acceptor(BallotOf(3), {}, 100);
  acceptor.SetLostVotes({{Slot(1), BallotOf(3)}, {Slot(2), BallotOf(3)}}, Ballot());
  ASSERT_TRUE(acceptor.OnAccept({BallotOf(5), Slot(1), ValueOf("a"), Slot()}, Slot()));
  const auto response = acceptor.OnPrepare({BallotOf(9), Slot()}, Slot(), {}, 100);
  const auto& promise = std::get<Promise>(response.reply);
  ASSERT_EQ(promise.withheld.size(), 1u);  // Slot ranges whose votes the promise omits.
  EXPECT_EQ(promise.withheld[0].first, Slot(2));
}

// A lost vote may have been part of the quorum that chose a value, and the leader may be the only
// node that still knows that value. If the replica stopped reporting the loss too early, and the
// leader then failed, that value could be overwritten.
TEST(RepairTest, ClearsLostVotesOnlyAfterCatchingUp) {
  RecoveredState recovered = VoterState(BallotOf(3));
  recovered.lost_through = BallotOf(3);
  ReplicaHarness replica(1, std::move(recovered));
  uint64_t round = 5;
  const auto lost_through = [&] {
    replica.Receive(3, Prepare{{++round, NodeId(3)}, Slot()});
    return std::get<Promise>(replica.ProcessReady().back().body).lost_through;
  };
  replica.Receive(2, Heartbeat{{5, NodeId(2)}, Slot(2), 1, Slot(), /*recovery_complete=*/true});
  EXPECT_EQ(lost_through(), BallotOf(3));
  // The replica only has to learn the slots that were chosen when the first heartbeat arrived. If
  // it also had to learn later slots, it might never catch up under load.
  replica.Receive(3, Heartbeat{{round, NodeId(3)}, Slot(9), 1, Slot(), /*recovery_complete=*/true});
  replica.Receive(2, Learned{{{Slot(1), ValueOf("a")}, {Slot(2), ValueOf("b")}}, Slot(2)});
  EXPECT_EQ(lost_through(), Ballot());
}

// If the leader's ballot equals the ballot of the lost votes, the leader has not run phase 1 since
// the loss. The replica must therefore keep reporting the loss.
TEST(RepairTest, LeaderAtSameBallotDoesNotClearLostVotes) {
  RecoveredState recovered = VoterState(BallotOf(3));
  recovered.lost_through = BallotOf(3);
  ReplicaHarness replica(2, std::move(recovered));
  replica.Receive(1, Heartbeat{BallotOf(3), Slot(), 1, Slot(), /*recovery_complete=*/true});
  EXPECT_EQ(std::get<HeartbeatReply>(replica.ProcessReady().back().body).lost_through, BallotOf(3));
}

// The learned value must be logged. Otherwise the log would still hold the older vote, and the
// replica would send that vote to peers after the next restart.
TEST(RepairTest, LogsValueLearnedInSuspectSlot) {
  RecoveredState recovered = VoterState(BallotOf(3));
  recovered.accepted = {{Slot(1), BallotOf(1), ValueOf("a")}};
  recovered.lost_votes = {{Slot(1), BallotOf(3)}};
  ReplicaHarness replica(1, std::move(recovered));
  replica.Receive(2, Learned{{{Slot(1), ValueOf("a")}}, Slot(1)});
  const Ready ready = replica->TakeReady();
  ASSERT_EQ(ready.records.size(), 1u);
  EXPECT_TRUE(std::holds_alternative<LearnedRecord>(ready.records[0]));
}

// The state machine's data is lost. The log is undamaged, but its first slots have been truncated.
// The node can still vote. It reports the truncated slots as chosen and waits for a snapshot.
TEST(RepairTest, PromiseReportsTruncatedSlotsAsChosenAfterStateLoss) {
  RecoveredState recovered = VoterState();
  recovered.votes_discarded_through = Slot(10);
  ReplicaHarness replica(1, std::move(recovered));
  replica.Receive(2, Prepare{{5, NodeId(2)}, Slot(3)});
  const std::vector<Message> sent = replica.ProcessReady();
  ASSERT_EQ(sent.size(), 1u);
  EXPECT_EQ(std::get<Promise>(sent[0].body).chosen_through, Slot(10));
  for (int tick = 0; tick < 100; ++tick) replica->Tick();
  EXPECT_EQ(replica->status().role, Role::kFollower);
}

}  // namespace
}  // namespace synod::paxos
