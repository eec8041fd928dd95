// Tests the arithmetic of MonotonicTime, and that times and durations cannot be confused.
#include "common/base/monotonic_time.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <functional>
#include <limits>
#include <type_traits>
#include <vector>

namespace synod {
namespace {

static_assert(sizeof(MonotonicTime) == sizeof(absl::Duration));
static_assert(std::is_trivially_copyable_v<MonotonicTime>);
static_assert(!std::is_constructible_v<MonotonicTime, absl::Duration>);
static_assert(!std::is_constructible_v<absl::Duration, MonotonicTime>);
static_assert(!std::is_invocable_v<std::plus<>, MonotonicTime, MonotonicTime>);
static_assert(!std::is_invocable_v<std::minus<>, absl::Duration, MonotonicTime>);
static_assert(!std::is_invocable_v<std::minus<>, MonotonicTime, absl::Time>);
static_assert(!std::is_invocable_v<std::less<>, MonotonicTime, absl::Duration>);

TEST(MonotonicTimeTest, DefaultsToOrigin) {
  EXPECT_EQ(MonotonicTime().SinceOrigin(), absl::ZeroDuration());
}

TEST(MonotonicTimeTest, AddsAndSubtractsDurations) {
  const MonotonicTime start = MonotonicTime::FromOrigin(absl::Seconds(10));
  const MonotonicTime end = start + absl::Seconds(3);
  EXPECT_EQ(end.SinceOrigin(), absl::Seconds(13));
  EXPECT_EQ(end - absl::Seconds(3), start);
  EXPECT_EQ(end - start, absl::Seconds(3));
  EXPECT_EQ(start - end, absl::Seconds(-3));
}

TEST(MonotonicTimeTest, OrdersFiniteAndInfiniteTimes) {
  const MonotonicTime origin;
  const std::vector<MonotonicTime> times = {
      MonotonicTime::InfinitePast(), origin - absl::Nanoseconds(1), origin,
      origin + absl::Nanoseconds(1), MonotonicTime::InfiniteFuture()};
  const auto compare = [](auto a, auto b) {
    return std::vector<bool>{a == b, a != b, (a < b), a <= b, (a > b), a >= b};
  };
  for (size_t i = 0; i < times.size(); ++i) {
    for (size_t j = 0; j < times.size(); ++j) {
      EXPECT_EQ(compare(times[i], times[j]), compare(i, j)) << times[i] << " and " << times[j];
    }
  }
}

TEST(MonotonicTimeTest, SaturatesAtInfinity) {
  const MonotonicTime now = MonotonicTime::FromOrigin(absl::Hours(1));
  const MonotonicTime future = MonotonicTime::InfiniteFuture();
  const MonotonicTime past = MonotonicTime::InfinitePast();
  EXPECT_EQ(now + absl::InfiniteDuration(), future);
  EXPECT_EQ(now - absl::InfiniteDuration(), past);
  EXPECT_EQ(now + absl::Seconds(std::numeric_limits<int64_t>::max()), future);
  EXPECT_EQ(future - absl::Hours(1), future);
  EXPECT_EQ(past + absl::Hours(1), past);
  EXPECT_EQ(future - now, absl::InfiniteDuration());
  EXPECT_EQ(now - past, absl::InfiniteDuration());
  EXPECT_EQ(now - future, -absl::InfiniteDuration());
}

}  // namespace
}  // namespace synod
