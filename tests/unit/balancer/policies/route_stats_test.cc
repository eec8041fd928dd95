#include "balancer/policies/route_stats.h"

#include <gtest/gtest.h>

#include "tests/support/time_points.h"

namespace synod::balancer {
namespace {

class RouteStatsTest : public ::testing::Test {
 protected:
  void FailUntilSecondFive(absl::StatusCode code) {
    for (int second = 1; second <= 5; ++second)
      stats_.RecordError(code, "/S/Get", /*may_be_misrouted=*/true, AtSecond(second));
  }
  bool IsFailingAt(int second) const { return stats_.Read("", "", AtSecond(second)).is_failing; }

  RouteStats stats_;
};

TEST_F(RouteStatsTest, RouteRecoversWithFirstSuccess) {
  FailUntilSecondFive(absl::StatusCode::kUnavailable);
  EXPECT_TRUE(IsFailingAt(6));
  stats_.RecordSuccess();
  EXPECT_FALSE(IsFailingAt(6));
}

TEST_F(RouteStatsTest, RouteRecoversSoonAfterLastErrorWithoutFurtherCalls) {
  FailUntilSecondFive(absl::StatusCode::kDeadlineExceeded);
  EXPECT_TRUE(IsFailingAt(14));
  EXPECT_FALSE(IsFailingAt(15));
}

TEST_F(RouteStatsTest, MissingMethodIsReportedForOneMinute) {
  FailUntilSecondFive(absl::StatusCode::kUnimplemented);
  EXPECT_TRUE(IsFailingAt(64));
  EXPECT_FALSE(IsFailingAt(65));
}

}  // namespace
}  // namespace synod::balancer
