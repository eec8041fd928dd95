#include "balancer/control/core/view_updater.h"

#include <memory>
#include <set>
#include <string>

#include "balancer/policies/router.h"
#include "gtest/gtest.h"
#include "tests/unit/balancer/control/observed_for_tests.h"

namespace synod::balancer {
namespace {

class ViewUpdaterTest : public ::testing::Test {
 protected:
  std::shared_ptr<const View> Update() {
    now_ += absl::Milliseconds(50);
    for (auto& [address, observed] : observed_) {
      if (!paused_.contains(address)) observed.view_receive_time = now_;
    }
    return updater_.Update(desired_, observed_, now_);
  }
  std::shared_ptr<const View> UpdateFor(absl::Duration duration) {
    const MonotonicTime end_time = now_ + duration;
    std::shared_ptr<const View> view;
    while (now_ < end_time) view = Update();
    return view;
  }
  void AddReadReplica() {  // The replica is n4.
    observed_[AddressOfNode(4)] = ReachableBackend(MakeNodeView(4));
    for (auto& [address, observed] : observed_) {
      observed.view->members.push_back(MakeMember(4));
      observed.view->members.back().non_voting = true;
    }
  }
  void SetAppliedSlot(uint64_t id, uint64_t slot) {
    observed_[AddressOfNode(id)].view->applied_slot = slot;
  }
  static const Backend& BackendOf(const View& view, uint64_t id) { return view.backends[id - 1]; }

  DesiredState desired_{.settings = {}, .seeds = ThreeSeeds(), .drained = {}};
  ObservedBackends observed_ = ThreeNodes();
  std::set<std::string> paused_;  // Addresses from which no views arrive.
  MonotonicTime now_ = kNow;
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

TEST_F(ViewUpdaterTest, LagIgnoresProgressSinceLastReport) {
  for (uint64_t id : {1, 2, 3}) SetAppliedSlot(id, 1000);
  Update();
  paused_ = {AddressOfNode(2)};
  SetAppliedSlot(1, 1500);
  Update();
  const auto view = Update();
  EXPECT_EQ(BackendOf(*view, 2).lag_slots, 0);
  EXPECT_EQ(BackendOf(*view, 3).lag_slots, 500);
  observed_[AddressOfNode(2)].connected = false;
  EXPECT_EQ(BackendOf(*Update(), 2).lag_slots, 500);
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
  BackendOf(*first_view, 1).stats->consecutive_failures = EjectionOptions().consecutive_failures;
  Update();
  const auto view_with_ejection = Update();
  EXPECT_EQ(BackendOf(*view_with_ejection, 1).stats, BackendOf(*first_view, 1).stats);
  EXPECT_EQ(BackendOf(*view_with_ejection, 1).state, BackendState::kEjected);
  EXPECT_EQ(view_with_ejection->version, first_view->version + 1);
  now_ += EjectionOptions().base_time;
  EXPECT_EQ(BackendOf(*Update(), 1).state, BackendState::kEjected)
      << "the end of the ejection takes effect only in the next view";
  EXPECT_EQ(BackendOf(*Update(), 1).state, BackendState::kReady);
}

TEST_F(ViewUpdaterTest, ResetsFailureCountOnReconnect) {
  Update();
  const ObservedBackend reachable_backend = observed_[AddressOfNode(1)];
  observed_[AddressOfNode(1)] = UnreachableBackend();
  BackendOf(*Update(), 1).stats->consecutive_failures = EjectionOptions().consecutive_failures;
  observed_[AddressOfNode(1)] = reachable_backend;
  EXPECT_EQ(BackendOf(*Update(), 1).state, BackendState::kReady);
  const auto later_view = Update();
  EXPECT_EQ(BackendOf(*later_view, 1).state, BackendState::kReady);
  EXPECT_EQ(BackendOf(*later_view, 1).stats->consecutive_failures, 0);
}

TEST_F(ViewUpdaterTest, DrainTakesEffectImmediately) {
  Update();
  desired_.drained.try_emplace("n2");
  EXPECT_EQ(BackendOf(*Update(), 2).state, BackendState::kDraining);
}

TEST_F(ViewUpdaterTest, LosingLeaderConfirmationChangesRouting) {
  const uint64_t version = Update()->version;
  for (auto& [address, observed] : observed_) observed.view->leader_id = 0;
  EXPECT_EQ(Update()->version, version + 1);
}

TEST_F(ViewUpdaterTest, SilentNodeIsUnhealthyUntilItsNextView) {
  Update();
  paused_ = {AddressOfNode(1)};
  EXPECT_EQ(BackendOf(*UpdateFor(absl::Milliseconds(650)), 1).state, BackendState::kReady);
  const Backend silent_backend = BackendOf(*Update(), 1);
  EXPECT_EQ(silent_backend.state, BackendState::kUnhealthy);
  EXPECT_EQ(silent_backend.reason, "not responding");
  EXPECT_TRUE(silent_backend.is_last_resort);
  silent_backend.stats->consecutive_failures = EjectionOptions().consecutive_failures;
  paused_.clear();
  EXPECT_EQ(BackendOf(*Update(), 1).state, BackendState::kReady);
  EXPECT_EQ(BackendOf(*Update(), 1).state, BackendState::kReady) << "the node is not ejected";
}

TEST_F(ViewUpdaterTest, PauseOfAllViewsMarksNoNode) {
  const uint64_t version = Update()->version;
  paused_ = {AddressOfNode(1), AddressOfNode(2), AddressOfNode(3)};
  UpdateFor(absl::Milliseconds(1500));
  paused_.erase(AddressOfNode(1));  // The views of the other nodes resume slightly later.
  EXPECT_EQ(UpdateFor(absl::Milliseconds(200))->version, version);
}

TEST_F(ViewUpdaterTest, ReadReplicaIsReadyOnlyAfterQuickRound) {
  AddReadReplica();
  SetAppliedSlot(4, 10);
  const Backend lagging_replica = BackendOf(*UpdateFor(absl::Seconds(2)), 4);
  EXPECT_EQ(lagging_replica.state, BackendState::kUnhealthy);
  EXPECT_FALSE(lagging_replica.is_last_resort);
  SetAppliedSlot(2, 5000);
  SetAppliedSlot(4, 100);
  EXPECT_EQ(BackendOf(*Update(), 4).state, BackendState::kUnhealthy) << "the round took 2 s";
  SetAppliedSlot(2, 6000);
  SetAppliedSlot(4, 5000);
  const Backend replica = BackendOf(*Update(), 4);
  EXPECT_EQ(replica.state, BackendState::kReady);
}

TEST_F(ViewUpdaterTest, SlowStartAppliesToBackendThatJoinsWarmPool) {
  EXPECT_FALSE(BackendOf(*Update(), 1).slow_start_time);
  desired_.drained = {{"n1", {}}};
  UpdateFor(desired_.settings.slow_start);
  desired_.drained = {};
  EXPECT_TRUE(BackendOf(*Update(), 1).slow_start_time);
  EXPECT_FALSE(BackendOf(*UpdateFor(desired_.settings.slow_start), 1).slow_start_time);
}

TEST_F(ViewUpdaterTest, ReadReplicaStaysReadyUntilItIsFarBehind) {
  AddReadReplica();
  const auto first_view = Update();
  ASSERT_EQ(BackendOf(*first_view, 4).state, BackendState::kReady);
  SetAppliedSlot(2, 5000);
  EXPECT_EQ(UpdateFor(ReplicaTracker::kFallenBehindLag)->version, first_view->version);
  EXPECT_EQ(BackendOf(*UpdateFor(absl::Milliseconds(200)), 4).state, BackendState::kUnhealthy);
}

TEST(ScorerTest, CallsThatHangOnOneBackendDoNotMakeMethodLongLived) {
  for (const bool hangs_everywhere : {false, true}) {
    View view;
    view.generic = true;
    view.backends.resize(2);
    for (Backend& backend : view.backends) {
      backend.state = BackendState::kReady;
      backend.stats = std::make_shared<BackendStats>();
    }
    Scorer scorer;
    std::vector<ActiveCall> calls;
    for (size_t i = 0; i < 200; ++i) {
      const MonotonicTime now = MonotonicTime() + i * absl::Milliseconds(50);
      calls.emplace_back(view.backends[i % 2].stats, MethodClass::kRead, MethodId::kFirstGeneric)
          .StartLatencyTimer(now);
      if (i % 2 == 0 && !hangs_everywhere)
        calls.back().Finish(CallResult::kCompleted, now + absl::Milliseconds(5));
      scorer.Update(now, view);
    }
    EXPECT_EQ(view.long_lived_methods.any(), hangs_everywhere);
  }
}

TEST(ScorerTest, MethodLeavesFastBackendUnlessItFailsEverywhere) {
  for (const bool fails_everywhere : {false, true}) {
    View view;
    view.generic = true;
    view.policy = "performance";
    view.backends.resize(3);
    for (Backend& backend : view.backends) {
      backend.state = BackendState::kReady;
      backend.stats = std::make_shared<BackendStats>();
    }
    Scorer scorer;
    Router router(std::make_shared<View>(view), /*seed=*/1);
    int calls_to_fast_backend = 0;
    for (int i = -500; i < 2000; ++i) {
      const MonotonicTime now = MonotonicTime() + (i + 500) * absl::Milliseconds(50);
      const Route route = router.Pick({.path = "/a.B/C", .method = MethodId::kFirstGeneric}, now);
      const bool is_fast = route.backend->stats == view.backends[0].stats;
      ActiveCall call(route.backend->stats, MethodClass::kRead, MethodId::kFirstGeneric);
      call.StartLatencyTimer(now);
      call.Finish(i >= 0 && (is_fast || fails_everywhere) ? CallResult::kClientError
                                                          : CallResult::kCompleted,
                  now + absl::Milliseconds(is_fast ? 2 : 20));
      calls_to_fast_backend += i >= 0 && is_fast;
      scorer.Update(now, view);
      router.SetView(std::make_shared<View>(view));
    }
    EXPECT_NEAR(calls_to_fast_backend, fails_everywhere ? 2000 : 0, 60);
  }
}

}  // namespace
}  // namespace synod::balancer
