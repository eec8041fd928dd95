// The latencies of a benchmark. The histogram takes 37 KiB and covers 1 ns to two hours.
// Percentiles are accurate to within 0.8%.
//
// Not thread-safe. Use one histogram per thread and merge them at the end.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_HISTOGRAM_H_
#define SYNOD_SERVICES_TOOLS_BENCH_HISTOGRAM_H_

#include <algorithm>
#include <cstdint>

#include "absl/time/time.h"
#include "common/metrics/log_linear_histogram.h"

namespace synod::bench {

class Histogram {
 public:
  void Add(absl::Duration latency) {
    const auto nanoseconds =
        static_cast<uint64_t>(std::max<int64_t>(absl::ToInt64Nanoseconds(latency), 0));
    ++counts_.buckets[Counts::BucketOf(nanoseconds)];
    counts_.sum_us += (nanoseconds + 500) / 1000;
    max_ = std::max(max_, latency);
  }
  void Merge(const Histogram& other) {
    counts_ += other.counts_;
    max_ = std::max(max_, other.max_);
  }

  uint64_t count() const { return counts_.Count(); }
  // Returns the latency at `quantile` (0 to 1), or zero if the histogram is empty. Rounds up, so
  // that a report never understates a latency.
  absl::Duration Percentile(double quantile) const {
    return std::min(counts_.Quantile(quantile, Counts::Rounding::kUp), max_);
  }
  absl::Duration Max() const { return max_; }
  absl::Duration Mean() const {
    return absl::Microseconds(counts_.sum_us) / std::max<uint64_t>(count(), 1);
  }

 private:
  using Counts = LogLinearHistogram</*BucketsPerDoubling=*/128, /*Doublings=*/37,
                                    /*UnitsPerSecond=*/1'000'000'000>;

  Counts counts_;
  absl::Duration max_;
};

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_HISTOGRAM_H_
