#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <vector>

#include "services/api/scheduling/write_scheduler.h"

namespace synod::api {
namespace {

using ::testing::SizeIs;

class WriteQueueTest : public ::testing::Test {
 protected:
  using Cost = WriteQueue::Cost;
  using Write = WriteQueue::Write;

  // Starts copies of `write` until one has to wait.
  std::vector<Write> FillWindow(Write write) {
    std::vector<Write> started;
    while (queue_.TryStart(write, now_)) started.push_back(write);
    return started;
  }
  void Finish(const std::vector<Write>& writes, absl::Duration apply_time) {
    for (const Write& write : writes)
      queue_.Finish(write,
                    {.response = {}, .apply_time = apply_time, .remote_commands = remote_commands_},
                    now_);
  }
  bool Add(const Write& write) { return queue_.Add({write, now_ + absl::Seconds(5)}, now_); }

  MonotonicTime now_;
  int64_t remote_commands_ = 0;
  WriteQueue queue_{100};
};

TEST_F(WriteQueueTest, WindowFollowsMeasuredApplyTime) {
  std::vector<Write> writes = FillWindow({});
  EXPECT_THAT(writes, SizeIs(1600));
  Finish(writes, absl::Microseconds(4100));
  EXPECT_THAT(writes = FillWindow({}), SizeIs(4));
  EXPECT_THAT(FillWindow({.client = {2}}), SizeIs(1600)) << "other clients are unaffected";
  for (int round = 0; round < 10; ++round) {
    Finish(writes, absl::Microseconds(1));
    writes = FillWindow({});
  }
  EXPECT_THAT(writes, SizeIs(1600));
}

TEST_F(WriteQueueTest, CheapHistoryDoesNotAdmitBurstOfLargeRequests) {
  Finish(FillWindow({}), absl::Nanoseconds(1));
  EXPECT_THAT(FillWindow({.operations = 8000}), SizeIs(1));
  EXPECT_THAT(FillWindow({.client = {2}, .bytes = 1'000'000}), SizeIs(4));
}

TEST_F(WriteQueueTest, ForgedClientIdsDoNotDelayAnotherUser) {
  for (uint64_t i = 1; i <= 40; ++i) ASSERT_TRUE(Add({.client = {1, 1, i, i}, .operations = 8000}));
  const auto started = queue_.TakeReady(now_);
  ASSERT_THAT(started, SizeIs(4));
  ASSERT_TRUE(Add({.client = {2}}));
  Finish({started[0].write, started[1].write}, absl::Milliseconds(1));
  std::vector<uint64_t> principals;
  for (const auto& waiter : queue_.TakeReady(now_))
    principals.push_back(waiter.write.client.principal);
  EXPECT_THAT(principals, ::testing::Contains(2));
}

TEST_F(WriteQueueTest, RunsOneLongScanAtATimeAcrossClients) {
  const std::vector<Write> first = FillWindow({.client = {1}, .cost = Cost::kLongScan});
  ASSERT_THAT(first, SizeIs(1));
  EXPECT_THAT(FillWindow({.client = {2}, .cost = Cost::kLongScan}), SizeIs(0));
  for (uint64_t i = 2; i <= 9; ++i) ASSERT_TRUE(Add({.client = {i}, .cost = Cost::kLongScan}));
  EXPECT_THAT(queue_.TakeReady(now_), SizeIs(0));
  EXPECT_THAT(FillWindow({.client = {2}}), SizeIs(1600)) << "other writes do not wait";
  Finish(first, absl::Seconds(1));
  const auto second = queue_.TakeReady(now_);
  ASSERT_THAT(second, SizeIs(1));

  Finish({second[0].write}, absl::Milliseconds(200));
  EXPECT_THAT(queue_.TakeReady(now_ + absl::Milliseconds(500)), SizeIs(0)) << "all clients pause";
  EXPECT_THAT(queue_.TakeReady(now_ + absl::Milliseconds(600)), SizeIs(1));
}

TEST_F(WriteQueueTest, RaisesAllowanceToWindowBeforeWriteBecomesUnbounded) {
  Write write = FillWindow({.operations = 1000}).at(1);
  EXPECT_EQ(write.allowance, 20'000u);
  Finish({write}, absl::Milliseconds(1));
  write.RaiseAllowance();
  ASSERT_TRUE(queue_.TryStart(write, now_));
  EXPECT_EQ(write.allowance, 32'000u);
  EXPECT_EQ(write.cost, Cost::kWholeWindow);
  write.RaiseAllowance();
  EXPECT_EQ(write.cost, Cost::kLongScan);
}

TEST_F(WriteQueueTest, NewWriteDoesNotOvertakeWaitingWrite) {
  const std::vector<Write> writes = FillWindow({});
  ASSERT_TRUE(Add({.operations = 8000}));
  Finish({writes[0]}, absl::Microseconds(1));
  EXPECT_THAT(FillWindow({}), SizeIs(0));
  EXPECT_THAT(queue_.TakeReady(now_), SizeIs(1));
}

TEST_F(WriteQueueTest, PausesSlowWritesOnlyWhileOthersCompete) {
  const Write slow{.cost = Cost::kUnbounded};
  const absl::Duration apply_time = WriteQueue::kWindow + absl::Milliseconds(100);
  Finish(FillWindow(slow), apply_time);
  const std::vector<Write> second = FillWindow(slow);
  ASSERT_THAT(second, SizeIs(1));
  remote_commands_ += 5;
  Finish(second, apply_time);
  EXPECT_THAT(FillWindow({}), SizeIs(1600)) << "the client's ordinary writes continue";
  ASSERT_TRUE(Add(slow));
  queue_.Poll(now_ += absl::Milliseconds(299));
  EXPECT_THAT(queue_.TakeReady(now_), SizeIs(0));
  queue_.Poll(now_ += absl::Milliseconds(1));
  EXPECT_THAT(queue_.TakeReady(now_), SizeIs(1));
}

TEST_F(WriteQueueTest, FloodOfCheapWritesLeavesHeadroomOnlyWhileOthersCompete) {
  const auto measure_share = [&](bool has_competitor) {
    absl::Duration used;
    for (const MonotonicTime end = now_ + absl::Seconds(2); now_ < end;) {
      const std::vector<Write> writes = FillWindow({.operations = 100});
      used += absl::Milliseconds(writes.size());
      now_ += absl::Milliseconds(writes.empty() ? 1 : writes.size());
      Finish(writes, absl::Milliseconds(1));
      if (Write put{.client = {2}}; has_competitor) {
        EXPECT_TRUE(queue_.TryStart(put, now_));
        Finish({put}, absl::Microseconds(10));
      }
    }
    return absl::FDivDuration(used, absl::Seconds(2));
  };
  EXPECT_NEAR(measure_share(false), 1, 0.02);
  EXPECT_NEAR(measure_share(true), 1.0 / 3, 0.02);
}

TEST_F(WriteQueueTest, ExpiresWaitingWritesAndRemovesIdleClients) {
  const std::vector<Write> writes = FillWindow({});
  ASSERT_TRUE(Add({}));
  EXPECT_THAT(queue_.Poll(now_ += absl::Seconds(5)), SizeIs(1));
  EXPECT_FALSE(queue_.has_waiters());
  Finish(writes, absl::Microseconds(1));
  queue_.Poll(now_ += absl::Seconds(1));
  EXPECT_EQ(queue_.account_count(), 0u);
}

TEST_F(WriteQueueTest, OneClientCannotFillQueue) {
  while (Add({.client = {1}})) {
  }
  EXPECT_TRUE(Add({.client = {2}}));
}

}  // namespace
}  // namespace synod::api
