#include "services/api/scheduling/large_reads.h"

#include <gtest/gtest.h>

#include "absl/synchronization/notification.h"

namespace synod::api {
namespace {

TEST(LargeReadSchedulerTest, EndlessReadsOfOneUserDoNotBlockAnother) {
  absl::Notification other_has_run;
  const MemoryBudget budget(100);
  LargeReadScheduler scheduler({.max_bytes_per_client = 10, .max_reads = 100}, &budget);
  const auto endless_read = [&] {
    EXPECT_TRUE(other_has_run.WaitForNotificationWithTimeout(absl::Seconds(20)));
  };
  for (uint64_t connection = 0; connection < 4; ++connection)
    ASSERT_TRUE(scheduler.Post({1, connection}, endless_read));
  ASSERT_TRUE(scheduler.Post({2}, [&] { other_has_run.Notify(); }));
  other_has_run.WaitForNotification();
}

}  // namespace
}  // namespace synod::api
