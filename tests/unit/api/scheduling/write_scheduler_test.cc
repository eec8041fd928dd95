#include "services/api/scheduling/write_scheduler.h"

#include <gtest/gtest.h>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/notification.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::api {
namespace {

TEST(WriteSchedulerTest, TimedOutWriteStaysInFlightUntilApplierCatchesUp) {
  absl::Notification second_started;
  TestNode node;
  WriteScheduler scheduler(&node, /*max_waiters=*/100);
  WriteQueue::Write write{.cost = WriteQueue::Cost::kUnbounded};
  ASSERT_TRUE(scheduler.TryStart(write));
  ASSERT_TRUE(scheduler.Add(
      {write, MonotonicTime::InfiniteFuture(), [&](auto) { second_started.Notify(); }}));

  node.Stall(true);
  scheduler.Finish(write, {group::Failure::kTimeout, {}});
  ASSERT_TRUE(node.AwaitStalledRequests(1));
  EXPECT_FALSE(second_started.HasBeenNotified());
  node.Stall(false);
  second_started.WaitForNotification();
  scheduler.Finish(write, {});
}

TEST(WriteSchedulerTest, RunsIndependentLocksConcurrently) {
  TestNode node;
  WriteScheduler scheduler(&node, /*max_waiters=*/100);
  const kv::RangeRequest owner{.key = "l/", .range_end = "l0", .limit = 1};
  const kv::TxnRequest lock{.compare = {{.key = "l/1"}},
                            .success = {kv::PutRequest{.key = "l/1"}, owner},
                            .failure = {kv::RangeRequest{.key = "l/1"}, owner}};
  WriteQueue::Write write = scheduler.Describe(lock);
  for (int i = 0; i < 250; ++i) ASSERT_TRUE(scheduler.TryStart(write));
  for (int i = 0; i < 250; ++i) scheduler.Finish(write, {});
}

TEST(WriteSchedulerTest, CountsDeletedKeysThatRangeStepsOver) {
  TestNode node;
  const WriteScheduler scheduler(&node, /*max_waiters=*/100);
  const kv::TxnRequest scan{.compare = {{.key = "k", .range_end = "l"}}};
  for (int i = 0; i < 5000; ++i) {
    node.Apply(kv::PutRequest{.key = absl::StrCat("k", i)});
    if (i % 100 != 0) node.Apply(kv::DeleteRangeRequest{.key = absl::StrCat("k", i)});
  }
  EXPECT_GT(scheduler.Describe(scan).operations, 50);
  node.Apply(kv::DeleteRangeRequest{"k", "l"});
  EXPECT_EQ(scheduler.Describe(scan).operations, 9) << "a scan skips buckets without live keys";
}

}  // namespace
}  // namespace synod::api
