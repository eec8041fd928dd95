#include "balancer/control/core/view_updater.h"

#include <memory>

#include "gtest/gtest.h"
#include "tests/unit/balancer/control/observed_for_tests.h"

namespace synod::balancer {
namespace {

class ViewUpdaterTest : public ::testing::Test {
 protected:
  std::shared_ptr<const View> Update() {
    now_ += absl::Milliseconds(50);
    for (auto& [address, observed] : observed_) observed.view_receive_time = now_;
    return updater_.Update(desired_, observed_, now_);
  }
  static const Backend& BackendOf(const View& view, uint64_t id) { return view.backends[id - 1]; }

  DesiredState desired_{.settings = {}, .seeds = ThreeSeeds(), .drained = {}};
  ObservedBackends observed_ = ThreeNodes();
  absl::Duration now_ = kNow;
  ViewUpdater updater_{/*generic=*/false};  // The backends are Synod nodes.
};

TEST_F(ViewUpdaterTest, VersionIncreasesOnlyOnRoutingChange) {
  EXPECT_EQ(Update()->version, 1);
  observed_[AddressOfNode(1)].view->applied_slot = 200;
  const auto view_with_new_slot = Update();
  EXPECT_EQ(view_with_new_slot->version, 1);
  EXPECT_EQ(BackendOf(*view_with_new_slot, 1).applied_slot, 200);
  observed_[AddressOfNode(1)] = UnreachableBackend();
  EXPECT_EQ(Update()->version, 2);
  EXPECT_EQ(Update()->version, 2);
}

TEST_F(ViewUpdaterTest, StaleBallotDoesNotRestoreOldLeader) {
  observed_[AddressOfNode(3)].view->leader_id = 3;
  observed_[AddressOfNode(3)].view->leader_ballot = {8, 3};  // Round 8, node 3.
  EXPECT_EQ(Update()->leader_index, 2);                      // Index 2 is n3.
  observed_[AddressOfNode(3)] = UnreachableBackend();
  EXPECT_EQ(Update()->leader_index, 2) << "n1 and n2 still report ballot 7";
}

TEST_F(ViewUpdaterTest, StatsAndEjectionsPersistAcrossViews) {
  const auto first_view = Update();
  BackendOf(*first_view, 1).stats->consecutive_failures =
      OutlierDetector::kConsecutiveFailureThreshold;
  Update();
  const auto view_with_ejection = Update();
  EXPECT_EQ(BackendOf(*view_with_ejection, 1).stats, BackendOf(*first_view, 1).stats);
  EXPECT_EQ(BackendOf(*view_with_ejection, 1).state, BackendState::kEjected);
  EXPECT_EQ(view_with_ejection->version, first_view->version + 1);
  now_ += OutlierDetector::kBaseEjectionTime;
  EXPECT_EQ(BackendOf(*Update(), 1).state, BackendState::kEjected)
      << "the end of the ejection takes effect only in the next view";
  EXPECT_EQ(BackendOf(*Update(), 1).state, BackendState::kReady);
}

TEST_F(ViewUpdaterTest, ResetsFailureCountOnReconnect) {
  Update();
  const ObservedBackend reachable_backend = observed_[AddressOfNode(1)];
  observed_[AddressOfNode(1)] = UnreachableBackend();
  BackendOf(*Update(), 1).stats->consecutive_failures =
      OutlierDetector::kConsecutiveFailureThreshold;
  observed_[AddressOfNode(1)] = reachable_backend;
  EXPECT_EQ(BackendOf(*Update(), 1).state, BackendState::kReady);
  const auto later_view = Update();
  EXPECT_EQ(BackendOf(*later_view, 1).state, BackendState::kReady);
  EXPECT_EQ(BackendOf(*later_view, 1).stats->consecutive_failures, 0);
}

TEST_F(ViewUpdaterTest, DrainTakesEffectImmediately) {
  Update();
  desired_.drained.insert("n2");
  EXPECT_EQ(BackendOf(*Update(), 2).state, BackendState::kDraining);
}

}  // namespace
}  // namespace synod::balancer
