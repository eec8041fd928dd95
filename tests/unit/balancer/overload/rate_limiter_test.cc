#include "balancer/overload/rate_limiter.h"

#include <gtest/gtest.h>

namespace synod::balancer {
namespace {

int CountAdmitted(RateLimiter& limiter, uint64_t client, double second) {
  int count = 0;
  for (int i = 0; i < 100; ++i)
    count += limiter.Admit(client, MonotonicTime::FromOrigin(absl::Seconds(second))) ? 1 : 0;
  return count;
}

TEST(RateLimiterTest, AllowsBurstAndThenRateToEachClient) {
  RateLimiter limiter(/*calls_per_second=*/4, /*burst=*/10);
  EXPECT_EQ(CountAdmitted(limiter, 1, 100), 10);
  EXPECT_EQ(CountAdmitted(limiter, 2, 100), 10);
  EXPECT_EQ(CountAdmitted(limiter, 1, 101), 4);
  EXPECT_EQ(CountAdmitted(limiter, 1, 200), 10);
}

TEST(RateLimiterTest, OtherClientsDoNotResetLimit) {
  RateLimiter limiter(/*calls_per_second=*/0.5, /*burst=*/1);
  for (uint64_t client = 0; client < 3000; ++client)
    ASSERT_EQ(CountAdmitted(limiter, client, 1), 1);
  EXPECT_EQ(CountAdmitted(limiter, 0, 2), 0);
}

}  // namespace
}  // namespace synod::balancer
