#include "balancer/view/latency_histogram.h"

#include <numeric>

namespace synod::balancer {

double LatencyHistogram::LowerBoundSeconds(size_t bucket) {
  const size_t shift = std::max<size_t>(bucket / kBucketsPerDoubling, 1) - 1;
  return static_cast<double>((bucket - shift * kBucketsPerDoubling) << shift) / kUnitsPerSecond;
}

uint64_t LatencyHistogram::CountBelow(size_t bucket) const {
  return std::accumulate(buckets.begin(), buckets.begin() + bucket, uint64_t{0});
}

absl::Duration LatencyHistogram::Quantile(double fraction) const {
  double rank = fraction * static_cast<double>(Count());
  for (size_t i = 0; i < kBucketCount; ++i) {
    const auto count = static_cast<double>(buckets[i]);
    if (count > 0 && rank <= count) {
      const double width = LowerBoundSeconds(i + 1) - LowerBoundSeconds(i);
      return absl::Seconds(LowerBoundSeconds(i) + width * rank / count);
    }
    rank -= count;
  }
  return absl::ZeroDuration();
}

LatencyHistogram& LatencyHistogram::operator+=(const LatencyHistogram& other) {
  for (size_t i = 0; i < kBucketCount; ++i) buckets[i] += other.buckets[i];
  sum_us += other.sum_us;
  return *this;
}

LatencyHistogram& LatencyHistogram::operator-=(const LatencyHistogram& other) {
  for (size_t i = 0; i < kBucketCount; ++i) buckets[i] -= other.buckets[i];
  sum_us -= other.sum_us;
  return *this;
}

}  // namespace synod::balancer
