// A log-linear latency histogram with 128 buckets per power of two. It takes 40 KiB and covers
// latencies from 1 ns to one hour. Percentiles are accurate to within 0.8%. The layout is borrowed
// from HdrHistogram, which has no C++ package in Debian.
//
// Not thread-safe. Use one histogram per thread and merge them at the end.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_HISTOGRAM_H_
#define SYNOD_SERVICES_TOOLS_BENCH_HISTOGRAM_H_

#include <cstdint>
#include <vector>

#include "absl/time/time.h"

namespace synod::bench {

class Histogram {
 public:
  Histogram();

  void Add(absl::Duration latency);
  void Merge(const Histogram& other);

  uint64_t count() const { return count_; }
  // Returns the latency at `quantile` (0 to 1), rounded up to the upper bound of its bucket.
  // Returns zero if the histogram is empty.
  absl::Duration Percentile(double quantile) const;
  absl::Duration Max() const { return max_; }
  absl::Duration Mean() const;

 private:
  std::vector<uint64_t> buckets_;
  uint64_t count_ = 0;
  absl::Duration max_;
  absl::Duration sum_;
};

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_HISTOGRAM_H_
