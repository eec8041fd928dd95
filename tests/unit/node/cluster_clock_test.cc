#include "services/node/cluster_clock.h"

#include <gtest/gtest.h>

#include "tests/support/manual_clock.h"

namespace synod::node {
namespace {

class ClusterClockTest : public ::testing::Test {
 protected:
  static PeerSample Voter(int offset_seconds) {
    return {.is_connected = true,
            .round_trip = absl::Milliseconds(1),
            .clock_offset = absl::Seconds(offset_seconds),
            .is_voter = true};
  }
  // Returns nullopt if the time is unknown.
  std::optional<int64_t> OffsetWith(const PeerSample& second, const PeerSample& third) {
    clock_.Update({{NodeId(2), second}, {NodeId(3), third}}, /*is_voter=*/true, /*voter_count=*/3);
    if (clock_.Wall() == cluster::kUnknownTime) return std::nullopt;
    return absl::ToInt64Seconds(clock_.Wall() - local_.Wall());
  }

  testing::ManualClock local_;
  ClusterClock clock_{&local_};
};

TEST_F(ClusterClockTest, FollowsMajorityOfVoters) {
  EXPECT_EQ(OffsetWith(Voter(600), Voter(0)), 0);
  EXPECT_EQ(OffsetWith(Voter(-600), Voter(-601)), -600);
}

TEST_F(ClusterClockTest, IgnoresOneWrongClockWhileAnotherVoterIsDown) {
  ASSERT_EQ(OffsetWith(Voter(0), {}), 0);
  EXPECT_EQ(OffsetWith(Voter(600), {}), 0);
  EXPECT_EQ(OffsetWith(Voter(-600), {}), 0);
}

TEST_F(ClusterClockTest, TimeIsUnknownUntilQuorumHasBeenMeasured) {
  const PeerSample silent{
      .is_connected = true, .round_trip = absl::Milliseconds(1), .is_voter = true};
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(OffsetWith(silent, {}), std::nullopt);
    local_.Advance(absl::Hours(1));
  }
  EXPECT_EQ(OffsetWith(Voter(-600), Voter(-600)), -600);
}

TEST_F(ClusterClockTest, SoleVoterNeedsNoPeer) {
  clock_.Update({}, /*is_voter=*/true, /*voter_count=*/1);
  EXPECT_EQ(clock_.Wall(), local_.Wall());
}

TEST_F(ClusterClockTest, AdoptsTimeOfPeerThatHasMeasuredMissingVoter) {
  PeerSample peer = Voter(-600);
  peer.cluster_clock_offset = absl::Seconds(5);
  EXPECT_EQ(OffsetWith(peer, {}), 5);
}

TEST_F(ClusterClockTest, UndecidedQuorumAgreesOnEarlierClockAfterWaiting) {
  EXPECT_EQ(OffsetWith(Voter(-600), {}), std::nullopt);
  local_.Advance(ClusterClock::kMaxUndecidedTime);
  EXPECT_EQ(OffsetWith(Voter(-600), {}), -600);
  EXPECT_EQ(OffsetWith(Voter(-600), Voter(0)), 0);
}

TEST_F(ClusterClockTest, KeepsOffsetWithoutGoodMeasurement) {
  ASSERT_EQ(OffsetWith(Voter(600), Voter(600)), 600);
  EXPECT_EQ(OffsetWith({}, {}), 600);
  PeerSample slow = Voter(0);
  slow.round_trip = absl::Seconds(10);
  EXPECT_EQ(OffsetWith(slow, Voter(600)), 600);
}

}  // namespace
}  // namespace synod::node
