// A latency histogram whose quantiles have a bounded relative error. Each doubling of the latency
// is divided into buckets of equal width. The layout is borrowed from HdrHistogram, which has no
// C++ package in Debian.
//
// Not thread-safe.
#ifndef SYNOD_COMMON_METRICS_LOG_LINEAR_HISTOGRAM_H_
#define SYNOD_COMMON_METRICS_LOG_LINEAR_HISTOGRAM_H_

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <numeric>
#include <ratio>

#include "absl/time/time.h"

namespace synod {

// The narrowest buckets are one unit wide. Above them, the relative error is 1/BucketsPerDoubling.
// The range ends at BucketsPerDoubling * 2^(Doublings - 1) units.
template <size_t BucketsPerDoubling, size_t Doublings, int64_t UnitsPerSecond>
struct LogLinearHistogram {
  static constexpr size_t kBucketsPerDoubling = BucketsPerDoubling;
  static constexpr size_t kBucketCount = Doublings * kBucketsPerDoubling;

  // Latencies beyond the range belong to the last bucket.
  static size_t BucketOf(uint64_t nanoseconds) {
    using UnitsPerNanosecond = std::ratio<UnitsPerSecond, 1'000'000'000>;
    const uint64_t units = nanoseconds * UnitsPerNanosecond::num / UnitsPerNanosecond::den;
    const size_t shift = std::bit_width(units / (2 * kBucketsPerDoubling));
    return std::min<size_t>(shift * kBucketsPerDoubling + (units >> shift), kBucketCount - 1);
  }

  static double LowerBoundSeconds(size_t bucket) {
    const size_t shift = std::max<size_t>(bucket / kBucketsPerDoubling, 1) - 1;
    return static_cast<double>((bucket - shift * kBucketsPerDoubling) << shift) / UnitsPerSecond;
  }

  // Returns the number of latencies in the buckets before `bucket`.
  uint64_t CountBelow(size_t bucket) const {
    return std::accumulate(buckets.begin(), buckets.begin() + bucket, uint64_t{0});
  }
  uint64_t Count() const { return CountBelow(kBucketCount); }

  // Selects the point within a bucket that stands for a quantile.
  enum class Rounding { kInterpolate, kUp };

  // Returns the quantile for `fraction`, which must be in [0, 1], or zero if the histogram is
  // empty.
  absl::Duration Quantile(double fraction, Rounding rounding = Rounding::kInterpolate) const {
    double rank = fraction * static_cast<double>(Count());
    for (size_t i = 0; i < kBucketCount; ++i) {
      const auto count = static_cast<double>(buckets[i]);
      if (count > 0 && rank <= count) {
        const double end = LowerBoundSeconds(i + 1);
        if (rounding == Rounding::kUp) return absl::Seconds(end) - absl::Nanoseconds(1);
        const double start = LowerBoundSeconds(i);
        return absl::Seconds(start + (end - start) * rank / count);
      }
      rank -= count;
    }
    return absl::ZeroDuration();
  }

  LogLinearHistogram& operator+=(const LogLinearHistogram& other) {
    for (size_t i = 0; i < kBucketCount; ++i) buckets[i] += other.buckets[i];
    sum_us += other.sum_us;
    return *this;
  }
  LogLinearHistogram& operator-=(const LogLinearHistogram& other) {
    for (size_t i = 0; i < kBucketCount; ++i) buckets[i] -= other.buckets[i];
    sum_us -= other.sum_us;
    return *this;
  }

  std::array<uint64_t, kBucketCount> buckets = {};
  uint64_t sum_us = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_METRICS_LOG_LINEAR_HISTOGRAM_H_
