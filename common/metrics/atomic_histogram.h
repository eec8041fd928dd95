// A latency histogram for the request path. Unlike prometheus::Histogram, it takes no lock and does
// not search for the bucket. The upper bounds double from 125 us to 8.192 s.
//
// Thread safety: thread-safe.
#ifndef SYNOD_COMMON_METRICS_ATOMIC_HISTOGRAM_H_
#define SYNOD_COMMON_METRICS_ATOMIC_HISTOGRAM_H_

#include <prometheus/client_metric.h>

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>

#include "absl/time/time.h"

namespace synod {

class AtomicHistogram {
 public:
  void Observe(absl::Duration latency);

  // The count always matches the buckets. The sum may be off by concurrent observations.
  prometheus::ClientMetric::Histogram Collect() const;

 private:
  static constexpr size_t kBoundCount = 17;

  std::atomic<uint64_t> sum_micros_{0};
  std::array<std::atomic<uint64_t>, kBoundCount + 1> counts_{};  // The last bucket is unbounded.
};

}  // namespace synod

#endif  // SYNOD_COMMON_METRICS_ATOMIC_HISTOGRAM_H_
