
#include <gtest/gtest.h>

#include "services/replication/group/pipeline/driver.h"
#include "tests/support/time_points.h"

namespace synod::group {
namespace {

TEST(TicksTest, RandomizedTimeoutNeverExceedsElectionTimeout) {
  const Ticks ticks(absl::Milliseconds(100), absl::Seconds(1));
  EXPECT_EQ(ticks.tick(), absl::Milliseconds(25));
  // The randomized election timeout is at most 1.5 times election_ticks, rounded up (see
  // replica.h).
  const int max_election_ticks = ticks.election_ticks() + (ticks.election_ticks() + 1) / 2;
  EXPECT_LE(max_election_ticks * ticks.tick(), absl::Seconds(1));
  EXPECT_GE(ticks.election_ticks() * ticks.tick(), absl::Milliseconds(600));
}

TEST(TicksTest, MinimumTimeoutsTolerateLostHeartbeats) {
  const Ticks ticks(absl::Milliseconds(1), absl::Milliseconds(5));
  EXPECT_GE(ticks.election_ticks(), 3 * Ticks::kTicksPerHeartbeat);
}

TEST(TicksTest, CarriesOverPartialTicks) {
  const Ticks ticks(absl::Milliseconds(100), absl::Seconds(1));
  MonotonicTime last_tick_time = AtSecond(10);
  EXPECT_EQ(ticks.TakeDueTicks(AtMillisecond(10'024), last_tick_time), 0);
  EXPECT_EQ(ticks.TakeDueTicks(AtMillisecond(10'060), last_tick_time), 2);
  EXPECT_EQ(last_tick_time, AtMillisecond(10'050));
  EXPECT_EQ(ticks.TakeDueTicks(AtMillisecond(10'076), last_tick_time), 1);
}

TEST(TicksTest, LongPauseDoesNotCountAsElectionTimeout) {
  const Ticks ticks(absl::Milliseconds(100), absl::Seconds(1));
  MonotonicTime last_tick_time;
  EXPECT_EQ(ticks.TakeDueTicks(AtSecond(3600), last_tick_time), ticks.election_ticks() / 2);
  EXPECT_EQ(last_tick_time, AtSecond(3600));
}

}  // namespace
}  // namespace synod::group
