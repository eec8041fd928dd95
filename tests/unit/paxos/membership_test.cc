// Tests for reconfiguration. A configuration change takes effect α slots after the slot in which it
// is chosen, where α is the size of the pipelining window (ReplicaOptions::window). These tests use
// α = 8. Each change names the configuration that it replaces by `base_slot`, the slot in which
// that configuration was chosen.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "services/paxos/configuration.h"
#include "services/paxos/proposer.h"
#include "tests/support/configuration_of.h"
#include "tests/unit/paxos/replica_harness.h"

namespace synod::paxos {
namespace {

using ::testing::ElementsAre;

Value MakeConfigurationChange(Slot base_slot, const std::vector<NodeId>& voters) {
  return Value::FromCommands(
      {{{NodeId(1), 1},
        ConfigurationChange{base_slot, testing::ConfigurationOf(voters)}.Encode(),
        CommandKind::kConfiguration}});
}

TEST(ConfigurationTest, RoundTripsAndRejectsMalformedInput) {
  const Configuration configuration({{NodeId(3), true, 7, "c"}, {NodeId(1), false, 0, ""}});
  const std::string bytes = configuration.Encode();
  const auto parsed = Configuration::Parse(bytes);
  ASSERT_TRUE(parsed.ok());
  EXPECT_EQ(*parsed, configuration);
  EXPECT_THAT(parsed->voters(), ElementsAre(NodeId(3)));
  for (size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(Configuration::Parse(bytes.substr(0, size)).ok()) << size;
  }
  EXPECT_FALSE(Configuration::Parse(bytes + "x").ok());
}

TEST(ConfigurationHistoryTest, KeepsFirstChosenClusterUuid) {
  const Configuration initial_configuration = testing::ConfigurationOf({NodeId(1)});
  const auto make_change_with_uuid = [&](Slot base_slot, ClusterUuid uuid) {
    const ConfigurationChange change{base_slot,
                                     Configuration(initial_configuration.members(), uuid)};
    return Value::FromCommands({{{NodeId(1), 1}, change.Encode(), CommandKind::kConfiguration}});
  };
  ConfigurationHistory history(initial_configuration);
  EXPECT_TRUE(history.Choose(Slot(2), make_change_with_uuid(Slot(), {1, 2}), 8));
  EXPECT_FALSE(history.Choose(Slot(3), make_change_with_uuid(Slot(), {3, 4}), 8))
      << "a concurrent change from another leader must be ignored";
  EXPECT_TRUE(history.Choose(Slot(20), make_change_with_uuid(Slot(2), {}), 8));
  EXPECT_TRUE(history.Choose(Slot(30), make_change_with_uuid(Slot(20), {5, 6}), 8));
  const auto parsed = ConfigurationHistory::Parse(history.Encode());
  ASSERT_TRUE(parsed.ok());
  EXPECT_EQ(parsed->latest().configuration->cluster_uuid(), ClusterUuid(1, 2));
}

TEST(ConfigurationHistoryTest, ChangeTakesEffectAfterAlphaSlots) {
  ConfigurationHistory history(testing::ConfigurationOf({NodeId(1)}));
  EXPECT_TRUE(history.Choose(Slot(5), MakeConfigurationChange(Slot(), {NodeId(1), NodeId(2)}), 8));
  EXPECT_EQ(history.At(Slot(12)).voters().size(), 1u);
  EXPECT_EQ(history.At(Slot(13)).voters().size(), 2u);
  // The new configuration starts at slot 13. Until all earlier slots are chosen, a quorum is
  // required in both configurations.
  Tally single_vote;
  single_vote.Add(NodeId(1));
  EXPECT_FALSE(history.IsQuorumInAllConfigurations(single_vote, Slot(5)));
  EXPECT_THAT(history.MembersAfterSlot(Slot(11)), ElementsAre(NodeId(1), NodeId(2)));
  history.Choose(Slot(12), Value(), 8);
  EXPECT_THAT(history.MembersAfterSlot(Slot(12)), ElementsAre(NodeId(1), NodeId(2)));
  // The previous configuration is retained until the next change.
  EXPECT_EQ(history.size(), 2u);
}

TEST(ConfigurationHistoryTest, RequiresOldQuorumUntilChangeTakesEffect) {
  ConfigurationHistory history(testing::ConfigurationOf({NodeId(1), NodeId(2), NodeId(3)}));
  ASSERT_TRUE(history.Choose(Slot(5), MakeConfigurationChange(Slot(), {NodeId(1)}), 8));
  Tally single_vote;
  single_vote.Add(NodeId(1));
  EXPECT_FALSE(history.IsQuorumInAllConfigurations(single_vote, Slot(11)));
  EXPECT_TRUE(history.IsQuorumInAllConfigurations(single_vote, Slot(12)));
}

TEST(ConfigurationHistoryTest, IgnoresChangeBasedOnStaleConfiguration) {
  ConfigurationHistory history(testing::ConfigurationOf({NodeId(1)}));
  ASSERT_TRUE(history.Choose(Slot(5), MakeConfigurationChange(Slot(), {NodeId(1), NodeId(2)}), 8));
  EXPECT_FALSE(
      history.Choose(Slot(20), MakeConfigurationChange(Slot(), {NodeId(1), NodeId(3)}), 8));
  EXPECT_TRUE(
      history.Choose(Slot(21), MakeConfigurationChange(Slot(5), {NodeId(1), NodeId(3)}), 8));
}

TEST(ConfigurationHistoryTest, IgnoresChangeWhilePreviousChangeIsPending) {
  ConfigurationHistory history(testing::ConfigurationOf({NodeId(1)}));
  ASSERT_TRUE(history.Choose(Slot(5), MakeConfigurationChange(Slot(), {NodeId(1), NodeId(2)}), 8));
  EXPECT_FALSE(history.Choose(Slot(12), MakeConfigurationChange(Slot(5), {NodeId(1)}), 8));
  EXPECT_TRUE(history.Choose(Slot(13), MakeConfigurationChange(Slot(5), {NodeId(1)}), 8));
}

TEST(ConfigurationHistoryTest, EncodingRoundTrips) {
  ConfigurationHistory history(testing::ConfigurationOf({NodeId(1)}));
  ASSERT_TRUE(history.Choose(Slot(5), MakeConfigurationChange(Slot(), {NodeId(1), NodeId(2)}), 8));
  const auto parsed = ConfigurationHistory::Parse(history.Encode());
  ASSERT_TRUE(parsed.ok());
  EXPECT_EQ(parsed->Encode(), history.Encode());
  EXPECT_FALSE(ConfigurationHistory::Parse(history.Encode() + "x").ok());
}

TEST(ConfigurationTest, QuorumCountsOnlyVoters) {
  const Configuration configuration(
      {{NodeId(1), true, 0, ""}, {NodeId(2), true, 0, ""}, {NodeId(3), false, 0, ""}});
  Tally tally;
  tally.Add(NodeId(1));
  tally.Add(NodeId(3));
  EXPECT_FALSE(tally.IsQuorum(configuration));
  tally.Add(NodeId(2));
  EXPECT_TRUE(tally.IsQuorum(configuration));
}

// Promises from a quorum of the old configuration are not enough. They do not tell the leader which
// values the new configuration has chosen.
TEST(ProposerTest, RecoveryRequiresQuorumInEveryConfiguration) {
  ConfigurationHistory history(testing::ConfigurationOf({NodeId(1), NodeId(2), NodeId(3)}));
  const Ballot ballot{9, NodeId(1)};
  Proposer proposer(&history, ballot, 8, 1000);
  proposer.OnPromise(NodeId(1), {ballot, Slot(4), {}}, Slot(4));
  ASSERT_TRUE(proposer.OnPromise(NodeId(2), {ballot, Slot(4), {}}, Slot(4)));
  proposer.Repropose(Slot(4), 0);  // Proposes the no-op that ends recovery.
  proposer.DiscardThrough(Slot(5));
  ASSERT_TRUE(proposer.IsRecoveryComplete(Slot(5)));
  proposer.Propose(Value(), Slot(5), 0);
  ASSERT_TRUE(history.Choose(
      Slot(6), MakeConfigurationChange(Slot(), {NodeId(3), NodeId(4), NodeId(5)}), 8));
  proposer.DiscardThrough(Slot(6));
  EXPECT_FALSE(proposer.IsRecoveryComplete(Slot(6)));
  EXPECT_THAT(proposer.VotersToPrepare(Slot(6)), ElementsAre(NodeId(3), NodeId(4), NodeId(5)));
  proposer.OnPromise(NodeId(3), {ballot, Slot(4), {}}, Slot(6));
  EXPECT_FALSE(proposer.IsRecoveryComplete(Slot(6)));
  proposer.OnPromise(NodeId(4), {ballot, Slot(4), {}}, Slot(6));
  EXPECT_TRUE(proposer.IsRecoveryComplete(Slot(6)));
}

// The only voter of the new configuration has chosen slots that its late promise omits.
TEST(ProposerTest, RecoveryRequiresWatermarkOfLatePromise) {
  ConfigurationHistory history(testing::ConfigurationOf({NodeId(1), NodeId(2), NodeId(3)}));
  const Ballot ballot{9, NodeId(1)};
  Proposer proposer(&history, ballot, 2, 1000);
  proposer.OnPromise(NodeId(1), {ballot, Slot(4), {}}, Slot(4));
  ASSERT_TRUE(proposer.OnPromise(NodeId(2), {ballot, Slot(4), {}}, Slot(4)));
  proposer.Repropose(Slot(4), 0);
  ASSERT_TRUE(history.Choose(Slot(4), MakeConfigurationChange(Slot(), {NodeId(3)}), 2));
  proposer.DiscardThrough(Slot(5));
  proposer.OnPromise(NodeId(3), {ballot, Slot(6), {}}, Slot(5));
  EXPECT_FALSE(proposer.IsRecoveryComplete(Slot(5)));
  EXPECT_TRUE(proposer.IsRecoveryComplete(Slot(6)));
}

// A new member may restart with an old configuration that does not list it yet. It may then learn
// that a later configuration is "sealed", which allows removed members to shut down. The new member
// must not conclude that it is one of them.
TEST(MembershipTest, LaggingMemberDoesNotConsiderItselfRemoved) {
  ReplicaHarness replica(4);
  EXPECT_FALSE(replica->status().removed) << "no heartbeat received yet";
  Heartbeat heartbeat;
  heartbeat.ballot = {5, NodeId(1)};
  heartbeat.chosen_through = Slot(9);
  heartbeat.sealed_slot = Slot(7);
  replica.Receive(1, heartbeat);
  EXPECT_EQ(replica->status().sealed_slot, Slot(7));
  EXPECT_FALSE(replica->status().removed);
}

}  // namespace
}  // namespace synod::paxos
