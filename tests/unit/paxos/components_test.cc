// Tests for the smaller Paxos components: acceptor, catch-up, command queue, election, outbox,
// proposer, read index and vote tally.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "services/paxos/acceptor.h"
#include "services/paxos/catch_up.h"
#include "services/paxos/command_queue.h"
#include "services/paxos/configuration.h"
#include "services/paxos/election.h"
#include "services/paxos/outbox.h"
#include "services/paxos/proposer.h"
#include "services/paxos/read_index.h"
#include "tests/support/configuration_of.h"
#include "tests/unit/paxos/test_values.h"

namespace synod::paxos {
namespace {

using ::testing::IsEmpty;
using ::testing::SizeIs;

TEST(TallyTest, RequiresMajorityOfDistinctVoters) {
  for (uint64_t num_voters = 1; num_voters <= 7; ++num_voters) {
    std::vector<NodeId> ids;
    for (uint64_t id = 1; id <= num_voters; ++id) ids.push_back(NodeId(id));
    const Configuration configuration = testing::ConfigurationOf(ids);
    Tally tally;
    for (uint64_t id = 1; id <= num_voters; ++id) {
      EXPECT_EQ(tally.IsQuorum(configuration), (id - 1) * 2 > num_voters) << num_voters;
      tally.Add(NodeId(id));
      tally.Add(NodeId(id));
    }
  }
}

// Each log record stores a chosen_through slot. After a restart, all logged values up to that slot
// are treated as chosen. The acceptor must therefore store its own chosen_through. Storing the
// leader's chosen_through would be unsafe: in some of those slots, this node may have voted for a
// value that was not chosen.
TEST(AcceptorTest, RecordsItsOwnChosenThroughSlot) {
  Acceptor acceptor(Ballot(), {}, 100);
  const auto result =
      acceptor.OnAccept({{1, NodeId(1)}, Slot(9), Value(), /*chosen_through=*/Slot(8)}, Slot(3));
  ASSERT_TRUE(result && result->record);
  EXPECT_EQ(result->record->chosen_through, Slot(3));
}

TEST(AcceptorTest, IgnoresAcceptForSlotAlreadyChosenOrTooFarAhead) {
  Acceptor acceptor(Ballot(), {}, 100);
  EXPECT_FALSE(acceptor.OnAccept({{1, NodeId(1)}, Slot(3), Value(), Slot()}, Slot(3)));
  EXPECT_FALSE(acceptor.OnAccept({{1, NodeId(1)}, Slot(104), Value(), Slot()}, Slot(3)));
  EXPECT_TRUE(acceptor.OnAccept({{1, NodeId(1)}, Slot(103), Value(), Slot()}, Slot(3)));
}

TEST(ElectionTest, PrepareBallotExceedsPromisesSeenInPreVote) {
  const ConfigurationHistory configurations(kThreeVoters);
  Election election(&configurations, NodeId(1), 10, Ballot(), Random(1));
  const PreVote pre_vote = election.StartPreVote(Slot());
  EXPECT_FALSE(
      election.OnPreVoteReply(NodeId(1), {pre_vote.ballot, true, Ballot(), Slot()}, Slot()));
  EXPECT_TRUE(
      election.OnPreVoteReply(NodeId(2), {pre_vote.ballot, true, {7, NodeId(3)}, Slot()}, Slot()));
  EXPECT_GT(election.StartPrepare(), (Ballot{7, NodeId(3)}));
}

TEST(CatchUpTest, SendsOneRequestAtATimeToMostUpToDatePeer) {
  CatchUp catch_up(2);
  catch_up.SetPeers({NodeId(1), NodeId(2)});
  EXPECT_FALSE(catch_up.PeerToQuery(Slot(), 0));
  catch_up.ObservePeer(NodeId(2), Slot(9));
  catch_up.ObservePeer(NodeId(1), Slot(5));
  EXPECT_EQ(catch_up.PeerToQuery(Slot(), 0), NodeId(2));
  EXPECT_FALSE(catch_up.PeerToQuery(Slot(), 1));
  catch_up.OnResponse();
  EXPECT_EQ(catch_up.PeerToQuery(Slot(4), 1), NodeId(2));
  EXPECT_FALSE(catch_up.PeerToQuery(Slot(9), 9));
}

TEST(CatchUpTest, AsksAllPeersBeforeFetchingSecondSnapshot) {
  CatchUp catch_up(2, {NodeId(1), NodeId(2)});
  catch_up.ObservePeer(NodeId(1), Slot(9));
  ASSERT_TRUE(catch_up.TryStartSnapshotFetch(NodeId(2)));
  catch_up.EndSnapshotFetch(/*is_installed=*/true);
  for (uint64_t now = 0; now <= 6; now += 2) {
    ASSERT_TRUE(catch_up.PeerToQuery(Slot(5), now));
    EXPECT_EQ(catch_up.TryStartSnapshotFetch(NodeId(2)), now == 6);
  }
}

TEST(CatchUpTest, RetriesPeerThatIsMissingFromOutdatedConfiguration) {
  CatchUp catch_up(2, {NodeId(1), NodeId(2)});
  catch_up.ObservePeer(NodeId(6), Slot(9));
  int count = 0;
  for (uint64_t now = 0; now <= 12; now += 2)
    count += catch_up.PeerToQuery(Slot(), now) == NodeId(6);
  EXPECT_GT(count, 1);
}

TEST(CatchUpTest, RotatesThroughPeersOnTimeout) {
  CatchUp catch_up(2);
  catch_up.SetPeers({NodeId(1), NodeId(2), NodeId(3)});
  catch_up.ObservePeer(NodeId(2), Slot(9));
  EXPECT_EQ(catch_up.PeerToQuery(Slot(), 0), NodeId(2));
  std::set<NodeId> queried_peers;
  for (uint64_t now = 2; now <= 6; now += 2) {
    catch_up.ObservePeer(NodeId(2), Slot(9));  // Reachable, but ignores catch-up requests.
    queried_peers.insert(*catch_up.PeerToQuery(Slot(), now));
  }
  EXPECT_EQ(queried_peers, (std::set<NodeId>{NodeId(1), NodeId(2), NodeId(3)}));
  catch_up.OnResponse();
  EXPECT_EQ(catch_up.PeerToQuery(Slot(3), 7), NodeId(2));
}

TEST(CommandQueueTest, TakeReturnsWholeCommandsUpToBatchSize) {
  CommandQueue queue(10'000);
  for (uint64_t i = 0; i < 3; ++i) ASSERT_TRUE(queue.Push({{NodeId(1), i}, std::string(100, 'x')}));
  EXPECT_THAT(queue.Take(400), SizeIs(2));
  EXPECT_THAT(queue.Take(1), SizeIs(1));  // An oversized command is taken on its own.
  EXPECT_TRUE(queue.empty());
  EXPECT_EQ(queue.bytes(), 0u);
}

TEST(CommandQueueTest, DropsCommandsFromOtherNodes) {
  CommandQueue queue(10'000);
  queue.Push({{NodeId(1), 1}, "a"});
  queue.Push({{NodeId(2), 1}, "b"});
  queue.KeepOnlyFrom(NodeId(1));
  const auto remaining_commands = queue.Take(1000);
  ASSERT_THAT(remaining_commands, SizeIs(1));
  EXPECT_EQ(remaining_commands[0].payload, "a");
  EXPECT_EQ(queue.bytes(), 0u);
}

TEST(OutboxTest, DeliversMessageToSelfOnlyAfterSync) {
  Outbox outbox(NodeId(1));
  outbox.Persist(PromiseRecord{{1, NodeId(1)}});
  outbox.SendAfterSync(NodeId(1), Accepted{{1, NodeId(1)}, Slot(1)});
  const Ready ready = outbox.Take(0);
  EXPECT_NE(ready.token, 0u);
  EXPECT_FALSE(outbox.TakeSelfMessage());
  outbox.OnPersisted(ready.token, 0);
  EXPECT_TRUE(outbox.TakeSelfMessage());
  EXPECT_FALSE(outbox.TakeSelfMessage());
}

TEST(OutboxTest, RepeatedResponseWaitsForPendingSync) {
  Outbox outbox(NodeId(1));
  outbox.Persist(PromiseRecord{{1, NodeId(2)}});
  outbox.SendAfterSync(NodeId(2), Promise{});
  const Ready first = outbox.Take(0);
  outbox.SendAfterSync(NodeId(2), Promise{});
  const Ready second = outbox.Take(0);
  EXPECT_EQ(second.token, 0u);
  EXPECT_THAT(second.messages, IsEmpty());
  EXPECT_THAT(second.messages_after_sync, SizeIs(1));
  outbox.OnPersisted(first.token, 0);
  outbox.SendAfterSync(NodeId(2), Promise{});
  EXPECT_THAT(outbox.Take(0).messages, SizeIs(1));
}

TEST(ProposerTest, LimitsBytesInFlightButAllowsOneOversizedValue) {
  const ConfigurationHistory configurations(kThreeVoters);
  Proposer proposer(&configurations, {1, NodeId(1)}, 100, /*window_bytes=*/10);
  proposer.OnPromise(NodeId(1), {{1, NodeId(1)}, Slot(), {}}, Slot());
  proposer.OnPromise(NodeId(2), {{1, NodeId(1)}, Slot(), {}}, Slot());
  proposer.Repropose(Slot(), 0);
  const Slot large_value_slot =
      proposer.Propose(Value::FromCommands({{{NodeId(1), 1}, std::string(50, 'x')}}), Slot(), 0)
          .slot;
  EXPECT_FALSE(proposer.CanPropose(Slot()));
  proposer.OnAccepted(NodeId(1), large_value_slot);
  EXPECT_TRUE(proposer.OnAccepted(NodeId(2), large_value_slot));
  EXPECT_TRUE(proposer.CanPropose(Slot()));
}

TEST(OutboxTest, MeasuresSyncs) {
  Outbox outbox(NodeId(1));
  EXPECT_EQ(outbox.PendingSyncTicks(3), 0u);
  outbox.Persist(PromiseRecord{});
  const Ready first = outbox.Take(5);
  outbox.Persist(PromiseRecord{});
  const Ready second = outbox.Take(9);
  EXPECT_EQ(outbox.PendingSyncTicks(12), 7u);
  outbox.OnPersisted(first.token, 12);
  EXPECT_EQ(outbox.last_sync_ticks(), 7u);
  EXPECT_EQ(outbox.PendingSyncTicks(12), 3u);
  outbox.OnPersisted(second.token, 14);
  EXPECT_EQ(outbox.last_sync_ticks(), 2u) << "the wait for the first sync does not count";
  EXPECT_FALSE(outbox.IsSyncing());
}

TEST(ReadRoundsTest, DefersNewReadsToNextRound) {
  const auto configuration = std::make_shared<const Configuration>(kThreeVoters);
  ReadRounds rounds(10);
  rounds.Add({NodeId(1), 1});
  rounds.Start(Slot(4), configuration);
  const uint64_t first_round = rounds.round();
  rounds.Add({NodeId(1), 2});
  EXPECT_FALSE(rounds.OnAck(NodeId(1), first_round));
  const auto confirmed_round = rounds.OnAck(NodeId(2), first_round);
  ASSERT_TRUE(confirmed_round);
  EXPECT_EQ(confirmed_round->slot, Slot(4));
  ASSERT_THAT(confirmed_round->readers, SizeIs(1));
  ASSERT_TRUE(rounds.ShouldStart());
  rounds.Start(Slot(6), configuration);
  EXPECT_FALSE(rounds.OnAck(NodeId(1), first_round));
  EXPECT_FALSE(rounds.OnAck(NodeId(2), first_round));  // A late ack for the first round.
}

TEST(ReadRoundsTest, OverlapsOnlyForNodeWithSeveralReads) {
  ReadRounds rounds(10);
  rounds.Add({NodeId(1), 1});
  rounds.Start(Slot(4), std::make_shared<const Configuration>(kThreeVoters));
  rounds.Add({NodeId(2), 7});
  rounds.Add({NodeId(2), 7});  // A retransmission.
  EXPECT_FALSE(rounds.ShouldStart());
  rounds.Add({NodeId(1), 2});
  EXPECT_TRUE(rounds.ShouldStart());
}

TEST(ReadRoundsTest, RoundConfirmsEarlierRoundsButNotLaterOnes) {
  ReadRounds rounds(10);
  for (const uint64_t id : {1u, 2u, 3u}) {
    rounds.Add({NodeId(1), id});
    rounds.Start(Slot(id), std::make_shared<const Configuration>(kThreeVoters));
    EXPECT_FALSE(rounds.OnAck(NodeId(1), rounds.round()));
  }
  EXPECT_FALSE(rounds.OnAck(NodeId(2), 0));
  const auto confirmed = rounds.OnAck(NodeId(2), rounds.round() - 1).value();
  EXPECT_EQ(confirmed.slot, Slot(2));
  EXPECT_THAT(confirmed.readers, SizeIs(2));
  EXPECT_FALSE(rounds.OnAck(NodeId(3), rounds.round() - 1));
  EXPECT_EQ(rounds.OnAck(NodeId(3), rounds.round()).value().readers.at(0).read_id, 3u);
}

TEST(ReadRequestsTest, CompletesEachRequestOnce) {
  ReadRequests requests(1000, 2);
  const auto id = requests.Register(7);
  ASSERT_TRUE(id);
  requests.Register(8);
  EXPECT_FALSE(requests.Register(9));
  EXPECT_EQ(requests.Complete(*id), 7u);
  EXPECT_FALSE(requests.Complete(*id));
  EXPECT_FALSE(requests.Complete(1));
}

}  // namespace
}  // namespace synod::paxos
