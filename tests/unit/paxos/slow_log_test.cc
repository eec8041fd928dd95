// Tests elections and leadership transfers in a cluster of three replicas with slow disks.
#include <gtest/gtest.h>

#include "tests/unit/paxos/three_replicas.h"

namespace synod::paxos {
namespace {

constexpr int kHungSyncTicks = 1'000'000;

class SlowLogTest : public ThreeReplicasTest {
 protected:
  SlowLogTest() { Start({1, 1, 1}); }
};

TEST_F(SlowLogTest, SlowLeaderTransfersLeadershipOnce) {
  RunTicks(100);
  const Ballot old_ballot = LeaderStatus().leader_ballot;
  SetSyncTicks(old_ballot.node, 20);
  RunTicks(400);
  EXPECT_NE(LeaderStatus().leader, old_ballot.node);
  EXPECT_EQ(LeaderStatus().leader_ballot.round, old_ballot.round + 1);
  ExpectStableLeader();
}

TEST_F(SlowLogTest, TransfersBackOffIfEveryLeaderBecomesSlow) {
  RunTicks(100);
  const uint64_t first_round = LeaderStatus().leader_ballot.round;
  for (int second = 0; second < 300; ++second) {
    SetAllSyncTicks(0);
    if (const NodeId leader = LeaderStatus().leader) SetSyncTicks(leader, 20);
    RunTicks(kTicksPerSecond);
  }
  const uint64_t transfers = LeaderStatus().leader_ballot.round - first_round;
  EXPECT_GE(transfers, 5u);
  EXPECT_LE(transfers, 15u) << "without a backoff, there is one every six seconds";
}

TEST_F(SlowLogTest, BriefSlowdownsCauseNoTransfer) {
  RunTicks(100);
  const Ballot ballot = LeaderStatus().leader_ballot;
  for (int i = 0; i < 5; ++i) {
    SetSyncTicks(ballot.node, 20);
    RunTicks(150);
    SetSyncTicks(ballot.node, 0);
    RunTicks(30);
  }
  EXPECT_EQ(LeaderStatus().leader_ballot, ballot);
}

TEST_F(SlowLogTest, NoTransferUnlessFastVotersFormQuorum) {
  RunTicks(100);
  SetAllSyncTicks(20);
  SetSyncTicks(NodeId(LeaderStatus().leader.value() % 3 + 1), 0);
  ExpectStableLeader();
}

TEST_F(SlowLogTest, LeaderStaysWhenAllDisksBecomeSlow) {
  RunTicks(100);
  SetAllSyncTicks(60);
  ExpectStableLeader();
}

TEST_F(SlowLogTest, ElectsLeaderWhenAllDisksAreSlow) {
  SetAllSyncTicks(60);
  RunTicks(600);
  ExpectStableLeader();
}

TEST_F(SlowLogTest, LeaderWithHungDiskIsReplaced) {
  RunTicks(100);
  SetSyncTicks(LeaderStatus().leader, kHungSyncTicks);
  RunTicks(kStallTicks + 2);
  EXPECT_FALSE(LeaderStatus().leader_serving);
  RunTicks(100);
  ExpectStableLeader();
}

TEST_F(SlowLogTest, LeaderStepsDownWhenAllDisksHang) {
  RunTicks(100);
  SetAllSyncTicks(kHungSyncTicks);
  RunTicks(10 * kStallTicks);
  EXPECT_FALSE(LeaderStatus().leader_serving);
}

}  // namespace
}  // namespace synod::paxos
