#include "services/tools/bench/histogram.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <vector>

#include "common/base/random.h"

namespace synod::bench {
namespace {

TEST(HistogramTest, PercentilesAreWithinOnePercent) {
  Random random(1);
  Histogram histogram;
  std::vector<absl::Duration> samples;
  for (int i = 0; i < 20'000; ++i) {
    const auto latency = absl::Nanoseconds(
        static_cast<int64_t>(random.Between(1, uint64_t{1} << random.Between(1, 40))));
    histogram.Add(latency);
    samples.push_back(latency);
  }
  std::sort(samples.begin(), samples.end());
  for (const double quantile : {0.01, 0.5, 0.9, 0.99, 0.999}) {
    const auto rank = static_cast<size_t>(quantile * static_cast<double>(samples.size())) - 1;
    const double error = absl::FDivDuration(histogram.Percentile(quantile), samples[rank]) - 1;
    EXPECT_GE(error, 0) << quantile;
    EXPECT_LE(error, 0.01) << quantile;
  }
  EXPECT_EQ(histogram.Max(), samples.back());
}

TEST(HistogramTest, MergeCombinesSamples) {
  Histogram a;
  Histogram b;
  a.Add(absl::Milliseconds(1));
  b.Add(absl::Milliseconds(3));
  a.Merge(b);
  EXPECT_EQ(a.count(), 2u);
  EXPECT_EQ(a.Max(), absl::Milliseconds(3));
  EXPECT_EQ(a.Mean(), absl::Milliseconds(2));
}

TEST(HistogramTest, EmptyHistogramReturnsZero) {
  EXPECT_EQ(Histogram().Percentile(0.99), absl::ZeroDuration());
  EXPECT_EQ(Histogram().Mean(), absl::ZeroDuration());
}

}  // namespace
}  // namespace synod::bench
