#include "services/api/write_scheduler.h"

#include <gtest/gtest.h>

#include "absl/synchronization/notification.h"
#include "services/kv/apply_cost.h"
#include "tests/unit/api/test_node.h"

namespace synod::api {
namespace {

TEST(WriteSchedulerTest, WriteThatTimedOutIsInFlightUntilTheApplierCatchesUp) {
  absl::Notification first_started;
  absl::Notification second_started;
  TestNode node;
  WriteScheduler scheduler(&node);
  const WriteQueue::Charge charge{ClientId{1}, kv::kMaxApplyCost};
  for (absl::Notification* started : {&first_started, &second_started}) {
    ASSERT_TRUE(scheduler.Submit({.charge = charge,
                                  .deadline = absl::InfiniteDuration(),
                                  .start = [started] { started->Notify(); }}));
  }
  first_started.WaitForNotification();

  node.Stall(true);
  scheduler.FinishAfterTimeout(charge);
  ASSERT_TRUE(node.AwaitStalled(1));
  EXPECT_FALSE(second_started.HasBeenNotified());
  node.Stall(false);
  second_started.WaitForNotification();
  scheduler.Finish(charge, absl::ZeroDuration());
}

}  // namespace
}  // namespace synod::api
