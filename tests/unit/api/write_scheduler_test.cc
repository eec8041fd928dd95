#include "services/api/core/write_scheduler.h"

#include <gtest/gtest.h>

#include "absl/synchronization/notification.h"
#include "services/kv/command/apply_cost.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::api {
namespace {

TEST(WriteSchedulerTest, TimedOutWriteStaysInFlightUntilApplierCatchesUp) {
  absl::Notification first_started;
  absl::Notification second_started;
  TestNode node;
  WriteScheduler scheduler(&node);
  const WriteQueue::Charge charge{ClientId{1}, kv::kMaxApplyCost};
  for (absl::Notification* started : {&first_started, &second_started}) {
    ASSERT_TRUE(scheduler.Submit({.charge = charge,
                                  .deadline = MonotonicTime::InfiniteFuture(),
                                  .start = [started] { started->Notify(); }}));
  }
  first_started.WaitForNotification();

  node.Stall(true);
  scheduler.Finish(charge, {group::Failure::kTimeout, {}});
  ASSERT_TRUE(node.AwaitStalledRequests(1));
  EXPECT_FALSE(second_started.HasBeenNotified());
  node.Stall(false);
  second_started.WaitForNotification();
  scheduler.Finish(charge, {});
}

TEST(WriteSchedulerTest, LimitsTotalCostOfWritesThatBypassQueue) {
  TestNode node;
  WriteScheduler scheduler(&node);
  EXPECT_FALSE(scheduler.TryStartUnqueued(WriteScheduler::kMaxCheapCost + 1));
  for (int i = 0; i < WriteScheduler::kMaxUnqueuedCost; ++i) {
    ASSERT_TRUE(scheduler.TryStartUnqueued(1));
  }
  EXPECT_FALSE(scheduler.TryStartUnqueued(1));

  node.Stall(true);
  scheduler.FinishUnqueued(1, {group::Failure::kTimeout, {}});
  EXPECT_FALSE(scheduler.TryStartUnqueued(1)) << "a write that timed out may still be in the log";
  scheduler.FinishUnqueued(1, {});
  EXPECT_TRUE(scheduler.TryStartUnqueued(1));
}

}  // namespace
}  // namespace synod::api
