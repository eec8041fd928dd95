// Convenience functions that register unlabeled metrics in a Prometheus registry, and that build
// metric families from values that are read during a scrape, and a lock-free histogram.
//
// Thread safety: same as the registry.
#ifndef SYNOD_COMMON_METRICS_INSTRUMENTS_H_
#define SYNOD_COMMON_METRICS_INSTRUMENTS_H_

#include <prometheus/client_metric.h>
#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/metric_family.h>
#include <prometheus/registry.h>

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "absl/time/time.h"

namespace synod {

prometheus::Counter& NewCounter(prometheus::Registry& registry, const char* name, const char* help);
prometheus::Gauge& NewGauge(prometheus::Registry& registry, const char* name, const char* help);

// Each bucket's upper bound is twice the previous one. The bounds range from 62.5 us to 65 s for
// latencies, and from 1 to 4096 for sizes.
prometheus::Histogram& NewLatencyHistogram(prometheus::Registry& registry, const char* name,
                                           const char* help);
prometheus::Histogram& NewSizeHistogram(prometheus::Registry& registry, const char* name,
                                        const char* help);

// Exports a total that is maintained elsewhere as a counter. Thread-safe.
class SampledCounter {
 public:
  // `counter` must outlive this object.
  explicit SampledCounter(prometheus::Counter& counter) : counter_(counter) {}

  // Raises the counter to `total`. Ignores a lower total, which a concurrent scrape may have read.
  void Set(double total);
  double Value() const { return counter_.Value(); }

 private:
  prometheus::Counter& counter_;
  std::atomic<double> total_{0};
};

using MetricLabels = std::vector<prometheus::ClientMetric::Label>;

// These functions return a family without samples.
prometheus::MetricFamily CounterFamily(const char* name, const char* help);
prometheus::MetricFamily GaugeFamily(const char* name, const char* help);

// Adds a sample to a family of counters or gauges.
void AddSample(prometheus::MetricFamily& family, MetricLabels labels, double value);

// A latency histogram for the request path. Unlike prometheus::Histogram, it takes no lock and does
// not search for the bucket. The upper bounds double from 125 us to 8.192 s. They are inclusive, as
// Prometheus requires. To compute quantiles within the process, use log_linear_histogram.h.
//
// Thread safety: thread-safe.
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

#endif  // SYNOD_COMMON_METRICS_INSTRUMENTS_H_
