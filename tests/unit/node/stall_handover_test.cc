#include "services/node/stall_handover.h"

#include <gtest/gtest.h>

#include <string>

namespace synod::node {
namespace {

class StallHandoverTest : public ::testing::Test {
 protected:
  // Continues the leader's stall. Returns each second's successor as a digit, with 0 for none.
  std::string Stall(int seconds) {
    std::string successors;
    for (int i = 0; i < seconds; ++i) {
      sample_.time += absl::Seconds(1);
      sample_.state_stall += absl::Seconds(1);
      successors += std::to_string(handover_.Update(sample_, /*is_leader=*/true).value());
    }
    return successors;
  }

  StallHandover handover_{absl::Seconds(3)};
  HealthSample sample_{.time = {}, .wall_time = absl::UnixEpoch()};
  PeerSample& second_ = sample_.peers[NodeId(2)] = {.is_connected = true, .is_voter = true};
  PeerSample& third_ = sample_.peers[NodeId(3)] = second_;
};

TEST_F(StallHandoverTest, TriesArbiterLast) {
  second_.is_arbiter = true;
  EXPECT_EQ(Stall(12), "000300200000");
}

TEST_F(StallHandoverTest, TriesEachVoterOnceAfterTimeout) {
  EXPECT_EQ(Stall(12), "000200300000");
}

TEST_F(StallHandoverTest, KeepsLeadershipIfAllMembersWereRecentlySlow) {
  second_.state_stall = third_.state_stall = absl::Seconds(2);
  EXPECT_EQ(Stall(60), std::string(60, '0'));
  third_.state_stall = absl::ZeroDuration();
  EXPECT_EQ(Stall(30), std::string(29, '0') + "3");
}

TEST_F(StallHandoverTest, DamagedLeaderYieldsOnlyToIntactVoter) {
  sample_.damage.is_state_damaged = second_.is_damaged = third_.is_damaged = true;
  EXPECT_EQ(handover_.Update(sample_, /*is_leader=*/true), NodeId());
  third_.is_damaged = false;
  EXPECT_EQ(handover_.Update(sample_, /*is_leader=*/true), NodeId(3));
}

TEST_F(StallHandoverTest, SkipsLearnersAndLaggingVoters) {
  sample_.chosen = second_.chosen = Slot(9);
  second_.is_voter = false;
  EXPECT_EQ(Stall(5), "00000");
  third_.chosen = Slot(9);
  EXPECT_EQ(Stall(1), "3");
}

}  // namespace
}  // namespace synod::node
