#include "services/tools/bench/schedule.h"

#include <gtest/gtest.h>

#include <vector>

#include "tests/support/time_points.h"

namespace synod::bench {
namespace {

TEST(ScheduleTest, ClosedLoopMeasuresLatencyFromActualStart) {
  Schedule schedule(AtMillisecond(100), AtMillisecond(200), absl::ZeroDuration());
  EXPECT_EQ(schedule.Take(AtMillisecond(150)), AtMillisecond(150));
  EXPECT_EQ(schedule.Take(AtMillisecond(150)), AtMillisecond(150));
  EXPECT_FALSE(schedule.is_finished(AtMillisecond(199)));
  EXPECT_EQ(schedule.Take(AtMillisecond(200)), std::nullopt);
  EXPECT_TRUE(schedule.is_finished(AtMillisecond(200)));
  EXPECT_EQ(schedule.remaining_calls(), 0u);
}

TEST(ScheduleTest, OpenLoopMeasuresLatencyFromScheduledTime) {
  Schedule schedule(AtMillisecond(100), AtMillisecond(200), absl::Milliseconds(10));
  EXPECT_EQ(schedule.Take(AtMillisecond(99)), std::nullopt);
  EXPECT_EQ(schedule.Take(AtMillisecond(100)), AtMillisecond(100));
  EXPECT_EQ(schedule.Take(AtMillisecond(100)), std::nullopt);
  EXPECT_EQ(schedule.next_due_time(), AtMillisecond(110));
  // After a stall, all calls that were scheduled during the stall are due at once.
  std::vector<MonotonicTime> due_times;
  while (const auto due = schedule.Take(AtMillisecond(145))) due_times.push_back(*due);
  EXPECT_EQ(due_times, (std::vector<MonotonicTime>{AtMillisecond(110), AtMillisecond(120),
                                                   AtMillisecond(130), AtMillisecond(140)}));
}

TEST(ScheduleTest, OpenLoopCountsUnstartedCalls) {
  Schedule schedule(AtMillisecond(100), AtMillisecond(200), absl::Milliseconds(30));
  EXPECT_EQ(schedule.remaining_calls(), 4u);  // due at 100, 130, 160 and 190
  schedule.Take(AtMillisecond(100));
  EXPECT_EQ(schedule.remaining_calls(), 3u);
  for (int i = 0; i < 3; ++i) EXPECT_TRUE(schedule.Take(AtMillisecond(199)));
  EXPECT_EQ(schedule.remaining_calls(), 0u);
  EXPECT_TRUE(schedule.is_finished(AtMillisecond(199)));
}

}  // namespace
}  // namespace synod::bench
