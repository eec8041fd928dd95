// Tests the claims in "Paxos Made Simple" (PMS, Lamport 2001) that concern a single acceptor,
// proposer or learner. Each claim has one test. Claims about multiple nodes are covered in
// tests/scenarios.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "services/paxos/acceptor.h"
#include "services/paxos/learner.h"
#include "services/paxos/proposer.h"
#include "tests/support/configuration_of.h"
#include "tests/unit/paxos/test_values.h"

namespace synod::paxos {
namespace {

using ::testing::IsEmpty;
using ::testing::SizeIs;

constexpr uint64_t kMaxSlotsAhead = 100;
constexpr size_t kWindowBytes = 1 << 20;
constexpr size_t kMaxPromiseBytes = 1 << 20;

Accept AcceptOf(Ballot ballot, uint64_t slot, const std::string& payload) {
  return {ballot, Slot(slot), ValueOf(payload), Slot()};
}

Promise PromiseOf(Ballot ballot, uint64_t chosen_through,
                  std::vector<AcceptedValue> accepted = {}) {
  return {ballot, Slot(chosen_through), std::move(accepted)};
}

Acceptor NewAcceptor() {
  return Acceptor(Ballot(), {}, kMaxSlotsAhead);
}

// PMS 2.2, P1: "An acceptor must accept the first proposal that it receives."
TEST(PaxosPaperTest, P1AcceptsFirstProposal) {
  Acceptor acceptor = NewAcceptor();
  const auto result = acceptor.OnAccept(AcceptOf(BallotOf(1), 1, "a"), Slot());
  ASSERT_TRUE(result);
  EXPECT_TRUE(std::holds_alternative<Accepted>(result->reply));
}

// PMS 2.2, P1a: an acceptor accepts a proposal if and only if it has not responded to a prepare
// request with a higher ballot.
TEST(PaxosPaperTest, P1aRejectsAcceptBelowPromise) {
  Acceptor acceptor = NewAcceptor();
  acceptor.OnPrepare({BallotOf(5), Slot()}, Slot(), {}, kMaxPromiseBytes);
  const auto lower_ballot_result = acceptor.OnAccept(AcceptOf(BallotOf(4), 1, "a"), Slot());
  ASSERT_TRUE(lower_ballot_result);
  EXPECT_EQ(std::get<BallotRejected>(lower_ballot_result->reply).promised, BallotOf(5));
  EXPECT_FALSE(lower_ballot_result->record);
  const auto equal_ballot_result = acceptor.OnAccept(AcceptOf(BallotOf(5), 1, "a"), Slot());
  ASSERT_TRUE(equal_ballot_result);
  EXPECT_TRUE(std::holds_alternative<Accepted>(equal_ballot_result->reply));
}

// PMS 2.2, phase 1b: an acceptor responds with "a promise not to accept any more proposals numbered
// less than n and with the highest-numbered proposal (if any) that it has accepted."
TEST(PaxosPaperTest, Phase1bReportsHighestAcceptedProposalPerSlot) {
  Acceptor acceptor = NewAcceptor();
  acceptor.OnAccept(AcceptOf(BallotOf(1), 1, "old"), Slot());
  acceptor.OnAccept(AcceptOf(BallotOf(2), 1, "new"), Slot());
  acceptor.OnAccept(AcceptOf(BallotOf(2), 4, "later"), Slot());
  const auto result = acceptor.OnPrepare({BallotOf(3), Slot()}, Slot(), {}, kMaxPromiseBytes);
  const auto& promise = std::get<Promise>(result.reply);
  ASSERT_THAT(promise.accepted, SizeIs(2));
  EXPECT_EQ(promise.accepted[0].ballot, BallotOf(2));
  EXPECT_EQ(promise.accepted[0].value, ValueOf("new"));
  EXPECT_EQ(promise.accepted[1].slot, Slot(4));
}

// PMS 2.2, phase 1b: a prepare request whose ballot is below the promised ballot does not get a
// promise.
TEST(PaxosPaperTest, Phase1bRejectsPrepareBelowPromise) {
  Acceptor acceptor = NewAcceptor();
  acceptor.OnPrepare({BallotOf(5), Slot()}, Slot(), {}, kMaxPromiseBytes);
  const auto result = acceptor.OnPrepare({BallotOf(5, 0), Slot()}, Slot(), {}, kMaxPromiseBytes);
  EXPECT_EQ(std::get<BallotRejected>(result.reply).promised, BallotOf(5));
  EXPECT_EQ(acceptor.promised(), BallotOf(5));
}

// PMS 2.2, P2c: propose the value of the highest-numbered proposal reported by a majority.
TEST(PaxosPaperTest, P2cProposesHighestNumberedValue) {
  const ConfigurationHistory configurations(kThreeVoters);
  Proposer proposer(&configurations, BallotOf(9), 10, kWindowBytes);
  EXPECT_FALSE(proposer.OnPromise(
      NodeId(1), PromiseOf(BallotOf(9), 0, {{Slot(1), BallotOf(7), ValueOf("b")}}), Slot()));
  EXPECT_TRUE(proposer.OnPromise(
      NodeId(2), PromiseOf(BallotOf(9), 0, {{Slot(1), BallotOf(3), ValueOf("a")}}), Slot()));
  EXPECT_EQ(proposer.Repropose(Slot(), 0).value, ValueOf("b"));
}

// PMS 2.2: phase 2 requires promises from "a majority", and no acceptor is counted twice.
TEST(PaxosPaperTest, Phase2RequiresMajorityOfPromises) {
  const ConfigurationHistory configurations(
      testing::ConfigurationOf({NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)}));
  Proposer proposer(&configurations, BallotOf(1), 10, kWindowBytes);
  EXPECT_FALSE(proposer.OnPromise(NodeId(1), PromiseOf(BallotOf(1), 0), Slot()));
  EXPECT_FALSE(proposer.OnPromise(NodeId(1), PromiseOf(BallotOf(1), 0), Slot()));
  EXPECT_FALSE(proposer.OnPromise(NodeId(2), PromiseOf(BallotOf(1), 0), Slot()));
  EXPECT_FALSE(proposer.CanPropose(Slot()));
  EXPECT_TRUE(proposer.OnPromise(NodeId(3), PromiseOf(BallotOf(1), 0), Slot()));
  EXPECT_TRUE(proposer.CanPropose(Slot()));
}

// PMS 2.3: "a learner must find out that a proposal has been accepted by a majority of acceptors."
TEST(PaxosPaperTest, ValueIsChosenOnlyByMajority) {
  const ConfigurationHistory configurations(kThreeVoters);
  Proposer proposer(&configurations, BallotOf(1), 10, kWindowBytes);
  proposer.OnPromise(NodeId(1), PromiseOf(BallotOf(1), 0), Slot());
  proposer.OnPromise(NodeId(2), PromiseOf(BallotOf(1), 0), Slot());
  proposer.Repropose(Slot(), 0);
  EXPECT_FALSE(proposer.OnAccepted(NodeId(2), Slot(1)));
  EXPECT_FALSE(proposer.OnAccepted(NodeId(2), Slot(1)));
  EXPECT_TRUE(proposer.OnAccepted(NodeId(3), Slot(1)));
}

// PMS 2.3 and P2b: a leader announces that all slots up to a "watermark" are chosen. If a follower
// has accepted a value in one of these slots, it may treat that value as chosen only if it accepted
// the value at this leader's ballot.
TEST(PaxosPaperTest, DoesNotLearnValueAcceptedAtAnotherBallot) {
  Acceptor acceptor = NewAcceptor();
  acceptor.OnAccept(AcceptOf(BallotOf(1), 1, "stale"), Slot());
  acceptor.OnAccept(AcceptOf(BallotOf(2), 2, "fresh"), Slot());
  Learner learner{Slot()};
  learner.OnWatermark(Slot(2), BallotOf(2), acceptor);
  EXPECT_EQ(learner.chosen_through(), Slot());
  learner.Choose(Slot(1), ValueOf("chosen"));
  learner.OnWatermark(Slot(2), BallotOf(2), acceptor);
  EXPECT_EQ(learner.chosen_through(), Slot(2));
}

// PMS 2.5: "different proposers choose their numbers from disjoint sets".
TEST(PaxosPaperTest, BallotsAreUniquePerNode) {
  EXPECT_NE(BallotOf(3, 1), BallotOf(3, 2));
  EXPECT_LT(BallotOf(3, 1), BallotOf(3, 2));
  EXPECT_LT(BallotOf(3, 9), BallotOf(4, 1));
}

// PMS 3: a new leader fills the gaps below the highest reported slot "with no-op commands".
TEST(PaxosPaperTest, FillsGapsWithNoOps) {
  const ConfigurationHistory configurations(kThreeVoters);
  Proposer proposer(&configurations, BallotOf(9), 10, kWindowBytes);
  proposer.OnPromise(NodeId(1), PromiseOf(BallotOf(9), 2, {{Slot(5), BallotOf(1), ValueOf("e")}}),
                     Slot());
  proposer.OnPromise(NodeId(2), PromiseOf(BallotOf(9), 1, {{Slot(3), BallotOf(1), ValueOf("c")}}),
                     Slot());
  std::vector<Accept> accepts;
  while (proposer.MustRepropose()) accepts.push_back(proposer.Repropose(Slot(2), 0));
  ASSERT_THAT(accepts, SizeIs(4));  // Slots 3, 4, 5 and a final no-op (Proposer::barrier()).
  EXPECT_EQ(accepts[0].slot, Slot(3));
  EXPECT_EQ(accepts[0].value, ValueOf("c"));
  EXPECT_TRUE(accepts[1].value.is_no_op());
  EXPECT_EQ(accepts[2].value, ValueOf("e"));
  EXPECT_TRUE(accepts[3].value.is_no_op());
  EXPECT_EQ(accepts[3].slot, proposer.barrier());
}

// If one acceptor reports a slot as chosen, the leader proposes nothing in that slot, even if
// another acceptor reports a vote there.
TEST(PaxosPaperTest, DoesNotReproposeChosenSlots) {
  const ConfigurationHistory configurations(kThreeVoters);
  Proposer proposer(&configurations, BallotOf(9), 10, kWindowBytes);
  proposer.OnPromise(NodeId(1),
                     PromiseOf(BallotOf(9), 0, {{Slot(1), BallotOf(1), ValueOf("stale")}}), Slot());
  proposer.OnPromise(NodeId(2), PromiseOf(BallotOf(9), 1), Slot());
  EXPECT_EQ(proposer.Repropose(Slot(1), 0).slot, Slot(2));
}

// PMS 3: "a leader can get α commands ahead". It proposes a value for slot s only when all slots up
// to s-α are chosen.
TEST(PaxosPaperTest, LeaderProposesAtMostAlphaSlotsAhead) {
  const ConfigurationHistory configurations(testing::ConfigurationOf({NodeId(1)}));
  Proposer proposer(&configurations, BallotOf(1), 3, kWindowBytes);
  proposer.OnPromise(NodeId(1), PromiseOf(BallotOf(1), 0), Slot());
  proposer.Repropose(Slot(), 0);
  proposer.Propose(ValueOf("b"), Slot(), 0);
  proposer.Propose(ValueOf("c"), Slot(), 0);
  EXPECT_FALSE(proposer.CanPropose(Slot()));
  EXPECT_TRUE(proposer.CanPropose(Slot(1)));
}

// PMS 3: slots may complete phase 2 in any order, but are applied in slot order.
TEST(PaxosPaperTest, DeliversChosenValuesInSlotOrder) {
  Learner learner{Slot()};
  learner.Choose(Slot(2), ValueOf("b"));
  EXPECT_THAT(learner.TakeChosen(), IsEmpty());
  learner.Choose(Slot(1), ValueOf("a"));
  const auto chosen = learner.TakeChosen();
  ASSERT_THAT(chosen, SizeIs(2));
  EXPECT_EQ(chosen[0].slot, Slot(1));
  EXPECT_EQ(chosen[1].slot, Slot(2));
}

}  // namespace
}  // namespace synod::paxos
