#include "common/metrics/atomic_histogram.h"

#include <algorithm>
#include <bit>
#include <limits>

namespace synod {
namespace {

constexpr uint64_t kFirstBoundMicros = 125;

double ToSeconds(uint64_t micros) {
  return static_cast<double>(micros) / 1e6;
}

}  // namespace

void AtomicHistogram::Observe(absl::Duration latency) {
  const auto micros =
      static_cast<uint64_t>(std::max<int64_t>(absl::ToInt64Microseconds(latency), 1));
  const size_t bucket = std::bit_width((micros - 1) / kFirstBoundMicros);
  counts_[std::min(bucket, kBoundCount)].fetch_add(1, std::memory_order_relaxed);
  sum_micros_.fetch_add(micros, std::memory_order_relaxed);
}

prometheus::ClientMetric::Histogram AtomicHistogram::Collect() const {
  prometheus::ClientMetric::Histogram histogram;
  for (size_t i = 0; i < counts_.size(); ++i) {
    histogram.sample_count += counts_[i].load(std::memory_order_relaxed);
    histogram.bucket.push_back({histogram.sample_count, ToSeconds(kFirstBoundMicros << i)});
  }
  histogram.bucket.back().upper_bound = std::numeric_limits<double>::infinity();
  histogram.sample_sum = ToSeconds(sum_micros_.load(std::memory_order_relaxed));
  return histogram;
}

}  // namespace synod
