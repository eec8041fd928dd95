#include "balancer/control/view_updater.h"

#include <memory>

#include "gtest/gtest.h"
#include "tests/unit/balancer/control/observed_for_tests.h"

namespace synod::balancer {
namespace {

class ViewUpdaterTest : public ::testing::Test {
 protected:
  std::shared_ptr<const View> Update() {
    now_ += absl::Milliseconds(50);
    for (auto& [address, observed] : observed_) observed.received_at = now_;
    return updater_.Update(desired_, observed_, now_);
  }
  static const Backend& Of(const View& view, uint64_t id) { return view.backends[id - 1]; }

  DesiredState desired_{.settings = {}, .seeds = ThreeSeeds(), .drained = {}};
  ObservedBackends observed_ = ThreeNodes();
  absl::Duration now_ = kNow;
  ViewUpdater updater_{/*generic=*/false};
};

TEST_F(ViewUpdaterTest, VersionIncreasesOnlyOnRoutingChange) {
  EXPECT_EQ(Update()->version, 1);
  observed_[AddressOfNode(1)].view->applied_slot = 200;
  const auto moved = Update();
  EXPECT_EQ(moved->version, 1);
  EXPECT_EQ(Of(*moved, 1).applied_slot, 200);
  observed_[AddressOfNode(1)] = Unreachable();
  EXPECT_EQ(Update()->version, 2);
  EXPECT_EQ(Update()->version, 2);
}

TEST_F(ViewUpdaterTest, StaleBallotDoesNotRestoreOldLeader) {
  observed_[AddressOfNode(3)].view->leader_id = 3;
  observed_[AddressOfNode(3)].view->leader_ballot = {8, 3};
  EXPECT_EQ(Update()->leader, 2);
  observed_[AddressOfNode(3)] = Unreachable();
  EXPECT_EQ(Update()->leader, 2) << "n1 and n2 still report ballot 7";
}

TEST_F(ViewUpdaterTest, StatsAndEjectionsPersistAcrossViews) {
  const auto first = Update();
  Of(*first, 1).stats->consecutive_failures = Ejection::kConsecutiveFailures;
  Update();
  const auto ejected = Update();
  EXPECT_EQ(Of(*ejected, 1).stats, Of(*first, 1).stats);
  EXPECT_EQ(Of(*ejected, 1).state, BackendState::kEjected);
  EXPECT_EQ(ejected->version, first->version + 1);
  now_ += Ejection::kBaseTime;
  EXPECT_EQ(Of(*Update(), 1).state, BackendState::kEjected)
      << "the end of the ejection shows in the next view";
  EXPECT_EQ(Of(*Update(), 1).state, BackendState::kReady);
}

TEST_F(ViewUpdaterTest, ResetsFailuresOnReconnect) {
  Update();
  const ObservedBackend before = observed_[AddressOfNode(1)];
  observed_[AddressOfNode(1)] = Unreachable();
  Of(*Update(), 1).stats->consecutive_failures = Ejection::kConsecutiveFailures;
  observed_[AddressOfNode(1)] = before;
  EXPECT_EQ(Of(*Update(), 1).state, BackendState::kReady);
  const auto later = Update();
  EXPECT_EQ(Of(*later, 1).state, BackendState::kReady);
  EXPECT_EQ(Of(*later, 1).stats->consecutive_failures, 0);
}

TEST_F(ViewUpdaterTest, DrainTakesEffectImmediately) {
  Update();
  desired_.drained.insert("n2");
  EXPECT_EQ(Of(*Update(), 2).state, BackendState::kDraining);
}

}  // namespace
}  // namespace synod::balancer
