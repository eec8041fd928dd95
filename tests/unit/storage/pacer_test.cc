#include "services/storage/pacer.h"

#include <gtest/gtest.h>

#include <cstdint>

namespace synod::storage {
namespace {

class PacerTest : public ::testing::Test {
 protected:
  static constexpr double kUnlimitedRate = 1000;

  // Simulates a background thread and a foreground that writes at `foreground_rate`. Returns the
  // rate of the background thread. All rates are in MB/s.
  double Simulate(double foreground_rate, absl::Duration duration = absl::Seconds(10)) {
    constexpr uint64_t kBlockBytes = 10'000;
    const absl::Duration block_time = absl::Microseconds(kBlockBytes / kUnlimitedRate);
    double total_bytes = 0;
    for (const MonotonicTime end = now_ + duration; now_ < end; total_bytes += kBlockBytes) {
      const absl::Duration step = block_time + pacer_.Charge(kBlockBytes, now_);
      now_ += step;
      pacer_.OnForegroundWrite(
          static_cast<uint64_t>(foreground_rate * absl::ToDoubleMicroseconds(step)));
    }
    return total_bytes / absl::ToDoubleMicroseconds(duration);
  }

  // Lets the pacer measure a new foreground rate.
  void Adapt(double foreground_rate) { Simulate(foreground_rate, 3 * Pacer::kSampleInterval); }

  Pacer pacer_{{.rate_multiplier = 2,
                .min_bytes_per_second = 1e6,
                .max_foreground_bytes_per_second = 300e6}};
  MonotonicTime now_ = MonotonicTime::FromOrigin(absl::Hours(1));
};

TEST_F(PacerTest, FollowsForegroundRate) {
  for (const double rate : {1, 200, 5}) {
    Adapt(rate);
    EXPECT_NEAR(Simulate(rate), 2 * rate, rate / 20);
  }
}

TEST_F(PacerTest, KeepsMinimumRateUnderLightLoad) {
  Adapt(0.1);
  EXPECT_NEAR(Simulate(0.1), 1, 0.05);
}

TEST_F(PacerTest, LiftsLimitWhenForegroundStops) {
  Adapt(1);
  Adapt(0);
  EXPECT_NEAR(Simulate(0), kUnlimitedRate, 1);
}

TEST_F(PacerTest, LiftsLimitAboveMaximumForegroundRate) {
  Adapt(310);
  EXPECT_NEAR(Simulate(310), kUnlimitedRate, 1);
}

TEST_F(PacerTest, LiftsLimitUntilLastBypassEnds) {
  {
    const Pacer::Bypass outer(&pacer_);
    {
      const Pacer::Bypass inner(&pacer_);
    }
    EXPECT_NEAR(Simulate(1), kUnlimitedRate, 1);
  }
  EXPECT_NEAR(Simulate(1), 2, 0.05);
}

TEST_F(PacerTest, DoesNotBurstAfterBackgroundWasIdle) {
  Adapt(1);
  now_ += absl::Seconds(100);
  pacer_.OnForegroundWrite(100'000'000);
  EXPECT_NEAR(Simulate(1, absl::Seconds(1)), 2, 0.1);
}

TEST_F(PacerTest, BoundsDelayOfLargeRequest) {
  Adapt(1);
  EXPECT_EQ(pacer_.Charge(uint64_t{1} << 40, now_), Pacer::kSampleInterval);
  EXPECT_NEAR(Simulate(1), 2, 0.05);
}

}  // namespace
}  // namespace synod::storage
