// A histogram of latencies from 1 us to about a minute. Each doubling of the latency is divided
// into eight buckets of equal width, so a quantile of 8 us or more is accurate to within 12.5%.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_VIEW_LATENCY_HISTOGRAM_H_
#define SYNOD_BALANCER_VIEW_LATENCY_HISTOGRAM_H_

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>

#include "absl/time/time.h"

namespace synod::balancer {

struct LatencyHistogram {
  static constexpr size_t kBucketsPerDoubling = 8;
  static constexpr size_t kBucketCount = 24 * kBucketsPerDoubling;
  // With this unit, 1 ms times any power of two is a bucket boundary, as in a node's histograms.
  static constexpr uint64_t kUnitsPerSecond = 1'024'000;

  // Latencies beyond the range belong to the last bucket.
  static size_t BucketOf(uint64_t nanoseconds) {
    const uint64_t units = nanoseconds * (kUnitsPerSecond / 1000) / 1'000'000;
    const size_t shift = std::bit_width(units / (2 * kBucketsPerDoubling));
    return std::min<size_t>(shift * kBucketsPerDoubling + (units >> shift), kBucketCount - 1);
  }

  static double LowerBoundSeconds(size_t bucket);

  // Returns the number of latencies in the buckets before `bucket`.
  uint64_t CountBelow(size_t bucket) const;
  uint64_t Count() const { return CountBelow(kBucketCount); }

  // Interpolates the quantile for `fraction`, which must be in (0, 1]. Returns zero if the
  // histogram is empty.
  absl::Duration Quantile(double fraction) const;

  LatencyHistogram& operator+=(const LatencyHistogram& other);
  LatencyHistogram& operator-=(const LatencyHistogram& other);

  std::array<uint64_t, kBucketCount> buckets = {};
  uint64_t sum_us = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_LATENCY_HISTOGRAM_H_
