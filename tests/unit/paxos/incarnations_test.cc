// Tests log incarnations, voting eligibility and snapshot installation. An incarnation is a random
// number that is generated when a log is created, so it changes if the node's disk is wiped.
#include "services/paxos/incarnations.h"

#include <gtest/gtest.h>

#include "services/paxos/configuration.h"
#include "tests/support/configuration_of.h"
#include "tests/unit/paxos/replica_harness.h"

namespace synod::paxos {
namespace {

// While a snapshot taken at slot 3 is being transferred, the node learns the values of slots 1-4.
// When the snapshot is installed, these values are not yet durable, so the state machine has not
// received them. Once they are durable, it must receive only the value of slot 4.
TEST(SnapshotTest, SkipsChosenValuesCoveredBySnapshot) {
  ReplicaHarness replica(1);
  for (uint64_t slot = 1; slot <= 4; ++slot) {
    replica.Receive(2, Learned{{{Slot(slot), ValueOf("v")}}, Slot(slot)});
  }
  const Ready ready = replica->TakeReady();
  ASSERT_TRUE(ready.chosen.empty());
  replica->OnSnapshotInstalled(Slot(3), ConfigurationHistory(kThreeVoters));
  replica->OnPersisted(ready.token);
  const std::vector<ChosenValue> chosen = replica->TakeReady().chosen;
  ASSERT_EQ(chosen.size(), 1u);
  EXPECT_EQ(chosen[0].slot, Slot(4));
}

TEST(IncarnationsTest, DetectsWipedLogByIncarnationMismatch) {
  const ConfigurationHistory initial_configuration(
      testing::ConfigurationOf({NodeId(1), NodeId(2)}));
  Incarnations incarnations(NodeId(1), /*incarnation=*/7, /*may_vote=*/false, {});
  incarnations.OnGreeting(NodeId(2), {20, /*may_vote=*/true, /*receiver_incarnation=*/6, false});
  EXPECT_TRUE(incarnations.wiped());
  EXPECT_FALSE(incarnations.TryEnableVoting(initial_configuration));
  Incarnations matching_incarnations(NodeId(1), /*incarnation=*/7, /*may_vote=*/false, {});
  matching_incarnations.OnGreeting(NodeId(2),
                                   {20, /*may_vote=*/true, /*receiver_incarnation=*/7, false});
  EXPECT_FALSE(matching_incarnations.wiped());
  EXPECT_TRUE(matching_incarnations.TryEnableVoting(initial_configuration));
}

TEST(IncarnationsTest, ReplicaIneligibleToVoteDoesNotConfirmReads) {
  RecoveredState recovered = VoterState();
  recovered.may_vote = false;
  recovered.incarnation = 7;
  ReplicaHarness replica(1, std::move(recovered));
  replica.Receive(2, Heartbeat{{5, NodeId(2)}, Slot(), /*read_round=*/3, Slot(), false});
  const std::vector<Message> sent = replica.ProcessReady();
  ASSERT_EQ(sent.size(), 1u);
  const auto& reply = std::get<HeartbeatReply>(sent[0].body);
  EXPECT_EQ(reply.read_round, 0u);
  EXPECT_EQ(reply.incarnation, 7u);
}

}  // namespace
}  // namespace synod::paxos
