#include "services/bench/schedule.h"

#include <gtest/gtest.h>

#include <vector>

namespace synod::bench {
namespace {

using absl::Milliseconds;

TEST(ScheduleTest, ClosedLoopMeasuresLatencyFromActualStart) {
  Schedule schedule(Milliseconds(100), Milliseconds(200), absl::ZeroDuration());
  EXPECT_EQ(schedule.Take(Milliseconds(150)), Milliseconds(150));
  EXPECT_EQ(schedule.Take(Milliseconds(150)), Milliseconds(150));
  EXPECT_FALSE(schedule.is_finished(Milliseconds(199)));
  EXPECT_EQ(schedule.Take(Milliseconds(200)), std::nullopt);
  EXPECT_TRUE(schedule.is_finished(Milliseconds(200)));
  EXPECT_EQ(schedule.remaining_calls(), 0u);
}

TEST(ScheduleTest, OpenLoopMeasuresLatencyFromScheduledTime) {
  Schedule schedule(Milliseconds(100), Milliseconds(200), Milliseconds(10));
  EXPECT_EQ(schedule.Take(Milliseconds(99)), std::nullopt);
  EXPECT_EQ(schedule.Take(Milliseconds(100)), Milliseconds(100));
  EXPECT_EQ(schedule.Take(Milliseconds(100)), std::nullopt);
  EXPECT_EQ(schedule.next_due_time(), Milliseconds(110));
  // After a stall, all calls that were scheduled during the stall are due at once.
  std::vector<absl::Duration> due_times;
  while (const auto due = schedule.Take(Milliseconds(145))) due_times.push_back(*due);
  EXPECT_EQ(due_times, (std::vector<absl::Duration>{Milliseconds(110), Milliseconds(120),
                                                    Milliseconds(130), Milliseconds(140)}));
}

TEST(ScheduleTest, OpenLoopCountsUnstartedCalls) {
  Schedule schedule(Milliseconds(100), Milliseconds(200), Milliseconds(30));
  EXPECT_EQ(schedule.remaining_calls(), 4u);  // due at 100, 130, 160 and 190
  schedule.Take(Milliseconds(100));
  EXPECT_EQ(schedule.remaining_calls(), 3u);
  for (int i = 0; i < 3; ++i) EXPECT_TRUE(schedule.Take(Milliseconds(199)));
  EXPECT_EQ(schedule.remaining_calls(), 0u);
  EXPECT_TRUE(schedule.is_finished(Milliseconds(199)));
}

}  // namespace
}  // namespace synod::bench
