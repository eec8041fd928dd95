#include "services/replication/group/recovery.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/support/configuration_of.h"

namespace synod::group {
namespace {

using paxos::AcceptedValue;
using paxos::Ballot;

const Ballot kLearnedBallot;  // A value that was learned from a peer is logged without a ballot.
const Ballot kOldBallot{1, NodeId(1)};
const Ballot kNewBallot{5, NodeId(2)};

AcceptedValue ValueAt(uint64_t slot, Ballot ballot) {
  return {Slot(slot), ballot,
          paxos::Value::FromCommands({{{NodeId(1), slot}, "v" + std::to_string(slot)}})};
}

storage::LogState MakeLogState(Ballot promised, Slot chosen_hint, Slot truncated_through = Slot()) {
  storage::LogState log;
  log.promised = promised;
  log.chosen_hint = chosen_hint;  // All slots up to this one are known to be chosen.
  log.truncated_through = truncated_through;
  return log;
}

paxos::RecoveredState RecoverState(const storage::LogState& log, Slot applied,
                                   std::vector<AcceptedValue> values) {
  return Recover(log, 7, applied,
                 paxos::ConfigurationHistory(testing::ConfigurationOf({NodeId(1)})),
                 std::move(values));
}

std::vector<uint64_t> ChosenSlots(const paxos::RecoveredState& state) {
  std::vector<uint64_t> slots;
  for (const auto& chosen : state.chosen) slots.push_back(chosen.slot.value());
  return slots;
}

std::vector<uint64_t> AcceptedSlots(const paxos::RecoveredState& state) {
  std::vector<uint64_t> slots;
  for (const auto& accepted : state.accepted) slots.push_back(accepted.slot.value());
  return slots;
}

using Slots = std::vector<uint64_t>;

TEST(RecoveryTest, EmptyLogYieldsFreshReplica) {
  const auto state = RecoverState(MakeLogState(Ballot(), Slot()), Slot(), {});
  EXPECT_TRUE(state.chosen.empty());
  EXPECT_EQ(state.incarnation, 7u);
  EXPECT_FALSE(state.may_vote);
  EXPECT_FALSE(state.promised);
}

TEST(RecoveryTest, TreatsValuesUpToChosenHintAsChosen) {
  const auto state =
      RecoverState(MakeLogState(kNewBallot, /*chosen_hint=*/Slot(5), Slot()), Slot(3),
                   {ValueAt(4, kOldBallot), ValueAt(5, kNewBallot), ValueAt(6, kNewBallot),
                    ValueAt(8, kOldBallot)});
  EXPECT_EQ(state.applied, Slot(3));
  EXPECT_EQ(ChosenSlots(state), (Slots{4, 5}));
  EXPECT_EQ(AcceptedSlots(state), (Slots{6, 8}));
  EXPECT_EQ(state.accepted[0].ballot, kNewBallot);
}

TEST(RecoveryTest, DoesNotTreatNewVoteAsChosenIfChosenValueWasLost) {
  storage::LogState log = MakeLogState(kNewBallot, /*chosen_hint=*/Slot(4));
  log.reopened_slots = {Slot(2)};  // The node voted in slot 2 again after losing its chosen value.
  const auto state = RecoverState(
      log, Slot(), {ValueAt(1, kOldBallot), ValueAt(2, kNewBallot), ValueAt(3, kLearnedBallot)});
  EXPECT_EQ(ChosenSlots(state), (Slots{1, 3}));
  EXPECT_EQ(AcceptedSlots(state), (Slots{2}));
  EXPECT_TRUE(state.lost_votes.empty());
}

TEST(RecoveryTest, AllowsAppliedSlotBeyondChosenHint) {
  const auto state = RecoverState(MakeLogState(kNewBallot, /*chosen_hint=*/Slot(2), Slot()),
                                  Slot(7), {ValueAt(8, kNewBallot)});
  EXPECT_THAT(state.chosen, ::testing::IsEmpty());
  EXPECT_EQ(AcceptedSlots(state), (Slots{8}));
}

TEST(RecoveryTest, TreatsLearnedValuesAsChosen) {
  const auto state = RecoverState(MakeLogState(kNewBallot, /*chosen_hint=*/Slot(2), Slot()), Slot(),
                                  {ValueAt(1, kOldBallot), ValueAt(2, kLearnedBallot)});
  EXPECT_EQ(ChosenSlots(state), (Slots{1, 2}));
}

TEST(RecoveryTest, RaisesPromisedBallotToHighestAcceptedBallot) {
  const auto state =
      RecoverState(MakeLogState(kOldBallot, Slot(), Slot()), Slot(), {ValueAt(1, kNewBallot)});
  EXPECT_EQ(state.promised, kNewBallot);
}

// The database has lost recent writes, so its applied slot is below the log's truncation point. The
// chosen values that are still in the log are recovered, but the truncated slots must come from a
// snapshot.
TEST(RecoveryTest, WaitsForSnapshotIfLogIsTruncatedPastAppliedSlot) {
  const auto state = RecoverState(MakeLogState(kNewBallot, Slot(6), /*truncated_through=*/Slot(5)),
                                  Slot(4), {ValueAt(6, kNewBallot), ValueAt(7, kNewBallot)});
  EXPECT_EQ(state.votes_discarded_through, Slot(5));
  EXPECT_EQ(ChosenSlots(state), (Slots{6}));
  EXPECT_EQ(AcceptedSlots(state), (Slots{7}));
}

TEST(RecoveryTest, DoesNotTreatOlderVoteAsChosenIfNewerVoteWasLost) {
  storage::LogState log = MakeLogState(kNewBallot, Slot(3));
  log.unknown_votes = {{Slot(2), kNewBallot}};
  const auto state = RecoverState(
      log, Slot(), {ValueAt(1, kNewBallot), ValueAt(2, kOldBallot), ValueAt(3, kNewBallot)});
  EXPECT_EQ(ChosenSlots(state), (Slots{1, 3}));
  EXPECT_EQ(AcceptedSlots(state), (Slots{2}));
  ASSERT_EQ(state.lost_votes.size(), 1u);
  EXPECT_EQ(state.lost_votes[0].slot, Slot(2));
}

TEST(RecoveryTest, IgnoresLostVotesInAppliedSlots) {
  storage::LogState log = MakeLogState(kNewBallot, Slot(3));
  log.unknown_votes = {{Slot(2), kNewBallot}};
  const auto state = RecoverState(log, Slot(2), {ValueAt(3, kNewBallot)});
  EXPECT_TRUE(state.lost_votes.empty());
}

TEST(RecoveryTest, DoesNotTreatVotesAsChosenIfLostVoteMayHaveHigherBallot) {
  storage::LogState log = MakeLogState(kNewBallot, Slot(5));
  log.lost_through = kNewBallot;  // Any slot may have lost a vote with a ballot up to this one.
  const auto state = RecoverState(
      log, Slot(), {ValueAt(1, kOldBallot), ValueAt(2, kLearnedBallot), ValueAt(5, kNewBallot)});
  EXPECT_EQ(ChosenSlots(state), (Slots{2, 5}));
  EXPECT_EQ(AcceptedSlots(state), (Slots{1}));
  EXPECT_EQ(state.lost_through, kNewBallot);
}

}  // namespace
}  // namespace synod::group
