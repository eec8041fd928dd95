// Tests leader priorities in a cluster of three replicas.
#include <gtest/gtest.h>

#include <vector>

#include "tests/unit/paxos/three_replicas.h"

namespace synod::paxos {
namespace {

class LeaderPlacementTest : public ThreeReplicasTest {
 protected:
  static constexpr NodeId kPreferred{3};
  static constexpr NodeId kSecond{2};
  static constexpr NodeId kArbiter{1};

  LeaderPlacementTest() { Start({0, 1, 2}); }

  // Returns the whole seconds until `id` serves as the leader, or -1 if an hour passes.
  int SecondsUntilLeader(NodeId id) {
    for (int tick = 0; tick < 3600 * kTicksPerSecond; ++tick) {
      if (replica(id).status().leader_serving) return tick / kTicksPerSecond;
      RunTicks(1);
    }
    return -1;
  }

  // Returns the seconds until the preferred voter leads again after a partition.
  int IsolatePreferredLeader() {
    SetIsolated(kPreferred, true);
    RunTicks(5 * kTicksPerSecond);
    EXPECT_EQ(LeaderStatus().leader, kSecond);
    SetIsolated(kPreferred, false);
    return SecondsUntilLeader(kPreferred);
  }

  void RunStableTerm() {
    RunTicks(90 * kTicksPerSecond);
    ASSERT_EQ(LeaderStatus().leader, kPreferred);
  }
};

TEST_F(LeaderPlacementTest, PreferredVoterLeadsAgainAfterPartition) {
  RunStableTerm();
  EXPECT_EQ(IsolatePreferredLeader(), 5);
  ExpectStableLeader();
}

TEST_F(LeaderPlacementTest, EachShortTermDoublesHoldTimeUntilStableTerm) {
  RunStableTerm();
  std::vector<int> hold_seconds(4);
  for (int& seconds : hold_seconds) seconds = IsolatePreferredLeader();
  EXPECT_EQ(hold_seconds, (std::vector{5, 10, 20, 41}));
  RunStableTerm();
  EXPECT_EQ(IsolatePreferredLeader(), 5);
}

TEST_F(LeaderPlacementTest, VoterThatIsOftenUnfitNeverTakesOver) {
  RunStableTerm();
  replica(kPreferred).TransferLeadership(kSecond);
  for (int i = 0; i < 20; ++i) {
    replica(kPreferred).SetFitToLead(i % 2 == 0);
    RunTicks(4 * kTicksPerSecond);
    ASSERT_EQ(LeaderStatus().leader, kSecond);
  }
}

TEST_F(LeaderPlacementTest, SlowLogMovesLeadershipOnceAndNotToArbiter) {
  RunStableTerm();
  const Ballot ballot = LeaderStatus().leader_ballot;
  SetSyncTicks(kPreferred, 20);
  RunTicks(120 * kTicksPerSecond);
  EXPECT_EQ(LeaderStatus().leader_ballot, (Ballot{ballot.round + 1, kSecond}));
  SetSyncTicks(kPreferred, 0);
  EXPECT_EQ(SecondsUntilLeader(kPreferred), 5);
}

TEST_F(LeaderPlacementTest, ArbiterDoesNotRunForPlaceOfDeadLeader) {
  RunStableTerm();
  SetIsolated(kPreferred, true);
  for (const NodeId id : {kArbiter, kSecond}) replica(id).OnPeerDown(kPreferred);
  RunTicks(2);
  EXPECT_TRUE(replica(kSecond).status().leader_serving);
}

TEST_F(LeaderPlacementTest, ArbiterLeadsIfNoOtherVoterCan) {
  // The second voter grants the arbiter's pre-vote, but its own timer never expires.
  SetIsolated(kPreferred, true);
  SetTicking(kSecond, false);
  EXPECT_LE(SecondsUntilLeader(kArbiter), 2);
  SetTicking(kSecond, true);
  EXPECT_EQ(SecondsUntilLeader(kSecond), 5);
}

}  // namespace
}  // namespace synod::paxos
