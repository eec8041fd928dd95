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
  int64_t OffsetWith(const PeerSample& second, const PeerSample& third) {
    clock_.Update({{NodeId(2), second}, {NodeId(3), third}}, /*is_voter=*/true, /*voter_count=*/3);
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
  EXPECT_EQ(OffsetWith(Voter(600), {}), 0);
  EXPECT_EQ(OffsetWith(Voter(-600), {}), 0);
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
