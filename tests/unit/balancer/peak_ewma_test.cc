#include "balancer/view/peak_ewma.h"

#include <cmath>
#include <thread>
#include <vector>

#include "gtest/gtest.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kFirstSampleTime = absl::Seconds(100);

double ToMs(std::optional<absl::Duration> estimate) {
  return estimate ? absl::ToDoubleMilliseconds(*estimate) : -1;
}

TEST(PeakEwmaTest, HasNoEstimateBeforeFirstSample) {
  EXPECT_EQ(PeakEwma().Estimate(kFirstSampleTime), std::nullopt);
}

TEST(PeakEwmaTest, JumpsToPeakImmediately) {
  PeakEwma latency;
  latency.Observe(absl::Milliseconds(1), kFirstSampleTime);
  latency.Observe(absl::Milliseconds(50), kFirstSampleTime);
  EXPECT_NEAR(ToMs(latency.Estimate(kFirstSampleTime)), 50, 1e-3);
}

TEST(PeakEwmaTest, WeightOfLowerSampleDependsOnElapsedTime) {
  PeakEwma latency(absl::Seconds(10));
  latency.Observe(absl::Milliseconds(100), kFirstSampleTime);
  latency.Observe(absl::Milliseconds(10), kFirstSampleTime + absl::Seconds(5));
  const double old_sample_weight = std::exp(-0.5);
  EXPECT_NEAR(ToMs(latency.Estimate(kFirstSampleTime + absl::Seconds(5))),
              100 * old_sample_weight + 10 * (1 - old_sample_weight), 1e-3);
}

// With a decay time constant of 10 s, a peak of 1 s decays to 1000 ms * e^(-3.5) = 30.2 ms after 35
// idle seconds.
TEST(PeakEwmaTest, DecaysExponentiallyWhileIdle) {
  PeakEwma latency(absl::Seconds(10));
  latency.Observe(absl::Seconds(1), kFirstSampleTime);
  EXPECT_NEAR(ToMs(latency.Estimate(kFirstSampleTime + absl::Seconds(35))), 30.2, 0.1);
}

TEST(PeakEwmaTest, ReadingEstimateDoesNotChangeIt) {
  PeakEwma latency;
  latency.Observe(absl::Milliseconds(80), kFirstSampleTime);
  const auto first_estimate = latency.Estimate(kFirstSampleTime + absl::Seconds(2));
  EXPECT_EQ(latency.Estimate(kFirstSampleTime + absl::Seconds(2)), first_estimate);
  EXPECT_NEAR(ToMs(first_estimate), 80 * std::exp(-2), 1e-3);
}

TEST(PeakEwmaTest, FailureAddsPenalty) {
  PeakEwma latency;
  latency.ObserveFailure(absl::Microseconds(50), kFirstSampleTime);
  EXPECT_NEAR(ToMs(latency.Estimate(kFirstSampleTime)), 1030, 1e-3);  // 30 ms minimum + 1 s.
  latency.ObserveFailure(absl::Milliseconds(500), kFirstSampleTime + absl::Milliseconds(1));
  EXPECT_NEAR(ToMs(latency.Estimate(kFirstSampleTime + absl::Milliseconds(1))), 1500, 1e-3);
}

TEST(PeakEwmaTest, CanceledCallCanRaiseButNotLowerEstimate) {
  PeakEwma latency;
  latency.ObserveAtLeast(absl::Milliseconds(5), kFirstSampleTime);
  EXPECT_NEAR(ToMs(latency.Estimate(kFirstSampleTime)), 5, 1e-3);
  latency.ObserveAtLeast(absl::Milliseconds(1), kFirstSampleTime + absl::Milliseconds(100));
  EXPECT_NEAR(ToMs(latency.Estimate(kFirstSampleTime)), 5, 1e-3);
  latency.ObserveAtLeast(absl::Seconds(1), kFirstSampleTime + absl::Milliseconds(200));
  EXPECT_NEAR(ToMs(latency.Estimate(kFirstSampleTime + absl::Milliseconds(200))), 1000, 1e-2);
}

TEST(PeakEwmaTest, OutOfOrderSampleDoesNotLowerEstimate) {
  PeakEwma latency;
  latency.Observe(absl::Milliseconds(40), kFirstSampleTime);
  latency.Observe(absl::Milliseconds(1), kFirstSampleTime - absl::Milliseconds(3));
  EXPECT_NEAR(ToMs(latency.Estimate(kFirstSampleTime - absl::Milliseconds(3))), 40, 1e-3);
}

TEST(PeakEwmaTest, PeakIsNotLostWithConcurrentUpdates) {
  PeakEwma latency;
  std::vector<std::thread> workers;
  for (int worker = 0; worker < 4; ++worker) {
    workers.emplace_back([&latency, worker] {
      for (int i = 0; i < 10'000; ++i) {
        const bool is_peak = worker == 2 && i == 5'000;
        latency.Observe(absl::Milliseconds(is_peak ? 500 : 1), kFirstSampleTime);
      }
    });
  }
  for (std::thread& worker : workers) worker.join();
  EXPECT_NEAR(ToMs(latency.Estimate(kFirstSampleTime)), 500, 1e-2);
}

}  // namespace
}  // namespace synod::balancer
