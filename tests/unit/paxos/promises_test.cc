// Tests the collection of phase 1 promises. A promise "withholds" a vote if it says that the vote
// may exist but does not include the value. For example, the value may have been lost or may not
// fit in the message. A new leader proposes a no-op, called the "barrier", just above the highest
// slot for which a vote was reported.
#include "services/paxos/promises.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "services/paxos/acceptor.h"
#include "services/paxos/proposer.h"
#include "tests/unit/paxos/replica_harness.h"

namespace synod::paxos {
namespace {

Promise PromiseWithholding(WithheldVotes votes) {
  return {BallotOf(9), Slot(), {}, Slot(), {votes}, {}};
}

TEST(PromisesTest, WithheldVoteDoesNotCountTowardQuorum) {
  Promises promises;
  promises.Add(NodeId(1), PromiseWithholding({Slot(1), Slot(1), BallotOf(3)}));
  promises.Add(NodeId(2), {BallotOf(9), Slot(), {}});
  EXPECT_FALSE(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(1)));
  EXPECT_TRUE(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(2)));
  promises.Add(NodeId(3), {BallotOf(9), Slot(), {}});
  EXPECT_TRUE(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(1)));
  EXPECT_EQ(promises.ValueToPropose(Slot(1)), nullptr);
}

TEST(PromisesTest, EqualOrHigherVoteSupersedesWithheldVote) {
  for (const uint64_t round : {2, 3, 4}) {
    Promises promises;
    promises.Add(NodeId(1), PromiseWithholding({Slot(1), Slot(1), BallotOf(3)}));
    promises.Add(NodeId(2), {BallotOf(9), Slot(), {{Slot(1), BallotOf(round), ValueOf("a")}}});
    EXPECT_EQ(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(1)), round >= 3) << round;
  }
}

TEST(PromisesTest, WaitsForWithheldChosenValue) {
  Promises promises;
  promises.Add(NodeId(1), PromiseWithholding({Slot(1), Slot(1), Ballot::Max()}));
  promises.Add(NodeId(2), {BallotOf(9), Slot(), {{Slot(1), BallotOf(8), ValueOf("a")}}});
  EXPECT_FALSE(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(1)));
}

TEST(PromisesTest, LostVotesAffectEverySlot) {
  Promises promises;
  promises.Add(NodeId(1), {BallotOf(9), Slot(), {}, Slot(), {}, BallotOf(3)});
  promises.Add(NodeId(2), {BallotOf(9), Slot(), {{Slot(5), BallotOf(3), ValueOf("a")}}});
  EXPECT_FALSE(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(1)));
  EXPECT_TRUE(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(5)));
  EXPECT_FALSE(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(6)));
}

TEST(PromisesTest, RepeatedPrepareFetchesRemainingVotes) {
  Acceptor acceptor(BallotOf(3), {}, 100);
  for (const uint64_t slot : {2, 3, 4, 6}) {
    ASSERT_TRUE(acceptor.OnAccept({BallotOf(4), Slot(slot), ValueOf("a"), Slot()}, Slot()));
  }
  Promises promises;
  promises.Add(NodeId(2), {BallotOf(9), Slot(), {}});
  const auto prepare = [&](Slot chosen_through) {
    const auto result =
        acceptor.OnPrepare({BallotOf(9), chosen_through}, Slot(), {}, /*max_bytes=*/1);
    promises.Add(NodeId(1), std::get<Promise>(result.reply));
  };
  prepare(Slot());
  EXPECT_EQ(promises.last_voted_slot(), Slot(6));
  for (uint64_t slot = 1; slot <= 7; ++slot) {
    const bool is_reported = slot != 3 && slot != 4 && slot != 6;
    EXPECT_EQ(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(slot)), is_reported) << slot;
    EXPECT_EQ(promises.HasUnreportedVotes(NodeId(1), Slot(slot)), !is_reported) << slot;
  }
  prepare(Slot(2));
  EXPECT_TRUE(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(3)));
  EXPECT_FALSE(promises.HasQuorumOfCompletePromises(kThreeVoters, Slot(4)));
  prepare(Slot(4));
  EXPECT_TRUE(promises.AreAllComplete());
  EXPECT_NE(promises.ValueToPropose(Slot(6)), nullptr);
}

TEST(PromisesTest, ReportsChosenSlotAsWithheldIfAcceptorDidNotVote) {
  Acceptor acceptor(BallotOf(3), {}, 100);
  ASSERT_TRUE(acceptor.OnAccept({BallotOf(4), Slot(2), ValueOf("a"), Slot()}, Slot()));
  const std::map<Slot, Value> chosen_values = {{Slot(2), ValueOf("a")}, {Slot(3), ValueOf("b")}};
  const auto result = acceptor.OnPrepare({BallotOf(9), Slot()}, Slot(), chosen_values, 100);
  const auto& promise = std::get<Promise>(result.reply);
  ASSERT_EQ(promise.withheld.size(), 1u);
  EXPECT_EQ(promise.withheld[0].first, Slot(3));
  EXPECT_EQ(promise.withheld[0].last, Slot(3));
  EXPECT_EQ(promise.withheld[0].bound, Ballot::Max());
}

// Over thousands of slots, the acceptor has lost its votes in the even slots and knows the chosen
// values of the odd slots. The promise must still be small.
TEST(PromisesTest, LimitsNumberOfWithheldRanges) {
  Acceptor acceptor(BallotOf(3), {}, 100);
  std::vector<UnknownVote> lost_votes;
  std::map<Slot, Value> chosen_values;
  for (uint64_t slot = 3; slot <= 20'000; ++slot) {
    if (slot % 2 == 0) lost_votes.push_back({Slot(slot), BallotOf(3)});
    if (slot % 2 == 1) chosen_values.emplace(slot, ValueOf("a"));
  }
  acceptor.SetLostVotes(std::move(lost_votes), Ballot());
  const auto result = acceptor.OnPrepare({BallotOf(9), Slot()}, Slot(), chosen_values, 100);
  const auto& promise = std::get<Promise>(result.reply);
  EXPECT_LE(promise.withheld.size(), 1024u);
  EXPECT_EQ(promise.withheld.back().last, Slot(20'000));
  EXPECT_EQ(promise.withheld.back().bound, Ballot::Max());
}

// A promise that arrives late reports a vote that was not in any earlier promise. The vote's value
// must be re-proposed, not overwritten.
TEST(PromisesTest, VoteInLatePromiseAdvancesBarrier) {
  const ConfigurationHistory configurations(kThreeVoters);
  Proposer proposer(&configurations, BallotOf(9), 128, 1 << 20);
  proposer.OnPromise(NodeId(1), {BallotOf(9), Slot(), {}, Slot(), {}, BallotOf(3)}, Slot());
  ASSERT_TRUE(proposer.OnPromise(NodeId(2), {BallotOf(9), Slot(), {}}, Slot()));
  EXPECT_EQ(proposer.barrier(), Slot(1));
  proposer.OnPromise(NodeId(3), {BallotOf(9), Slot(), {{Slot(2), BallotOf(3), ValueOf("a")}}},
                     Slot());
  EXPECT_EQ(proposer.barrier(), Slot(3));
  std::vector<Value> proposed_values;
  while (proposer.MustRepropose()) proposed_values.push_back(proposer.Repropose(Slot(), 0).value);
  EXPECT_EQ(proposed_values, (std::vector<Value>{Value(), ValueOf("a"), Value()}));
}

// The promise reports votes only for slots 6 and above. As long as chosen_through is 4, the
// proposer knows neither the chosen value nor the votes in slot 5, so it must ignore the promise.
TEST(PromisesTest, IgnoresPromiseThatSkipsSlotsNotYetLearned) {
  const ConfigurationHistory configurations(kThreeVoters);
  Proposer proposer(&configurations, BallotOf(9), 128, 1 << 20);
  const Promise promise_with_gap{BallotOf(9), Slot(3), {}, Slot(5), {}, {}};
  proposer.OnPromise(NodeId(1), promise_with_gap, Slot(4));
  proposer.OnPromise(NodeId(2), promise_with_gap, Slot(4));
  EXPECT_FALSE(proposer.is_leader());
  proposer.OnPromise(NodeId(1), promise_with_gap, Slot(5));
  proposer.OnPromise(NodeId(2), promise_with_gap, Slot(5));
  EXPECT_TRUE(proposer.is_leader());
  EXPECT_EQ(proposer.next_slot(), Slot(6));
}

// While the proposer is waiting for a quorum of promises, it learns that more slots are chosen. The
// last promise comes from an acceptor with lost votes.
TEST(PromisesTest, PlacesBarrierAboveSlotsLearnedSincePrepare) {
  const ConfigurationHistory history(kThreeVoters);
  const Ballot ballot{9, NodeId(1)};
  Proposer proposer(&history, ballot, 8, 1000);
  proposer.OnPromise(NodeId(1), {ballot, Slot(1), {}}, Slot(1));
  proposer.DiscardThrough(Slot(3));
  Promise promise_with_lost_votes{ballot, Slot(1), {}};
  promise_with_lost_votes.lost_through = {5, NodeId(2)};
  ASSERT_TRUE(proposer.OnPromise(NodeId(2), promise_with_lost_votes, Slot(3)));
  EXPECT_EQ(proposer.barrier(), Slot(4));
  EXPECT_FALSE(proposer.IsRecoveryComplete(Slot(3)));
}

// Initially, no promise reports any chosen slots. The proposer then learns from a peer that some
// slots are chosen, including the slot that it had picked for its barrier.
TEST(PromisesTest, AdvancesBarrierIfItsSlotWasChosenAtAnotherBallot) {
  const ConfigurationHistory configurations(kThreeVoters);
  Proposer proposer(&configurations, BallotOf(9), 8, 1000);
  proposer.OnPromise(NodeId(1), {BallotOf(9), Slot(), {}}, Slot());
  ASSERT_TRUE(
      proposer.OnPromise(NodeId(2), {BallotOf(9), Slot(), {}, Slot(), {}, BallotOf(5)}, Slot()));
  EXPECT_EQ(proposer.barrier(), Slot(1));
  proposer.DiscardThrough(Slot(2));
  EXPECT_EQ(proposer.barrier(), Slot(3));
}

// The acceptor's votes do not fit in one promise. The leader requests the remaining votes as it
// makes progress, without waiting for a tick.
TEST(PromisesTest, LeaderRequestsWithheldVotes) {
  constexpr int kNumVotes = 50;
  RecoveredState state_with_votes = VoterState(BallotOf(1, 3));
  for (uint64_t slot = 1; slot <= kNumVotes; ++slot) {
    state_with_votes.accepted.push_back({Slot(slot), BallotOf(1, 3), ValueOf("a")});
  }
  ReplicaOptions one_vote_per_promise_options;
  one_vote_per_promise_options.max_promise_bytes = 1;
  ReplicaHarness voter(2, std::move(state_with_votes), one_vote_per_promise_options);
  ReplicaHarness leader(1, VoterState(BallotOf(1, 3)));
  while (leader->status().role != Role::kPreVoting) leader->Tick();

  // The pre-vote takes one round trip. Each withheld vote takes two more round trips: one to fetch
  // the vote and one to re-propose its value. The barrier is sent together with the last value.
  for (int round_trip = 0; round_trip < 1 + 2 * kNumVotes; ++round_trip) {
    ASSERT_FALSE(leader->status().leader_serving) << round_trip;
    for (Message& message : leader.ProcessReady()) voter->Step(std::move(message));
    for (Message& message : voter.ProcessReady()) leader->Step(std::move(message));
  }
  EXPECT_TRUE(leader->status().leader_serving);
  EXPECT_EQ(leader->status().chosen_through, Slot(kNumVotes + 1));
}

}  // namespace
}  // namespace synod::paxos
