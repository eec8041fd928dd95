#include "balancer/view/latency_average.h"

#include <cmath>
#include <thread>
#include <vector>

#include "gtest/gtest.h"

namespace synod::balancer {
namespace {

class LatencyAverageTest : public ::testing::Test {
 protected:
  // Records one sample per millisecond.
  void ObserveFor(int duration_ms, absl::Duration latency) {
    for (int i = 0; i < duration_ms; ++i) average_.Observe(latency, now_ += absl::Milliseconds(1));
  }
  // Records a call that stalled for `latency`, during which no other call completed.
  void ObserveStall(absl::Duration latency) { average_.Observe(latency, now_ += latency); }
  double AverageMs() const {
    const auto estimate = average_.Estimate(now_);
    return estimate ? absl::ToDoubleMilliseconds(*estimate) : -1;
  }

  LatencyAverage average_;
  MonotonicTime now_ = MonotonicTime::FromOrigin(absl::Seconds(100));
};

TEST_F(LatencyAverageTest, HasNoEstimateWithoutRecentSamples) {
  EXPECT_EQ(average_.Estimate(now_), std::nullopt);
  ObserveFor(1000, absl::Milliseconds(80));
  now_ += LatencyAverage::kExpiration;
  EXPECT_NEAR(AverageMs(), 80, 1e-3);
  now_ += absl::Milliseconds(1);
  EXPECT_EQ(average_.Estimate(now_), std::nullopt);
  ObserveFor(1, absl::Milliseconds(2));
  EXPECT_NEAR(AverageMs(), 2, 1e-3);
}

TEST_F(LatencyAverageTest, FollowsChangeWithTimeConstantOfOneSecond) {
  ObserveFor(10'000, absl::Milliseconds(101));
  ObserveFor(1000, absl::Milliseconds(1));
  EXPECT_NEAR(AverageMs(), 1 + 100 * std::exp(-1), 0.1);
}

TEST_F(LatencyAverageTest, SlowFirstCallIsSoonOutweighed) {
  ObserveFor(1, absl::Milliseconds(50));
  ObserveFor(50, absl::Milliseconds(1));
  EXPECT_LT(AverageMs(), 2);
}

TEST_F(LatencyAverageTest, FastCallsDoNotHideFrequentStalls) {
  for (int i = 0; i < 100; ++i) {
    ObserveStall(absl::Milliseconds(40));
    ObserveFor(10, absl::Milliseconds(1));
  }
  EXPECT_NEAR(AverageMs(), 0.8 * 40 + 0.2 * 1, 1);
}

TEST_F(LatencyAverageTest, IsolatedStallHasSmallEffect) {
  ObserveFor(5000, absl::Milliseconds(1));
  ObserveStall(absl::Milliseconds(30));
  EXPECT_LT(AverageMs(), 2);
}

TEST_F(LatencyAverageTest, FailureAddsPenalty) {
  average_.ObserveFailure(absl::Milliseconds(5), now_);
  EXPECT_NEAR(AverageMs(), 1005, 1e-3);
}

TEST_F(LatencyAverageTest, CanceledCallCanRaiseButNotLowerEstimate) {
  average_.ObserveAtLeast(absl::Milliseconds(5), now_);
  average_.ObserveAtLeast(absl::Milliseconds(1), now_ += absl::Milliseconds(100));
  EXPECT_NEAR(AverageMs(), 5, 1e-3);
  average_.ObserveAtLeast(absl::Seconds(1), now_ += absl::Milliseconds(100));
  EXPECT_GT(AverageMs(), 900);
}

TEST_F(LatencyAverageTest, IgnoresOutOfOrderSample) {
  average_.Observe(absl::Milliseconds(40), now_);
  average_.Observe(absl::Milliseconds(1), now_ - absl::Milliseconds(3));
  EXPECT_NEAR(AverageMs(), 40, 1e-3);
}

TEST_F(LatencyAverageTest, ToleratesConcurrentUpdates) {
  ObserveFor(1, absl::Milliseconds(3));
  std::vector<std::thread> workers;
  for (int worker = 0; worker < 4; ++worker) {
    workers.emplace_back([this] {
      for (int ms = 0; ms < 10'000; ++ms) {
        average_.Observe(absl::Milliseconds(3), now_ + absl::Milliseconds(ms));
      }
    });
  }
  for (std::thread& worker : workers) worker.join();
  EXPECT_NEAR(AverageMs(), 3, 1e-3);
}

}  // namespace
}  // namespace synod::balancer
