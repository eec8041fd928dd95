#include "common/metrics/instruments.h"

#include <algorithm>
#include <bit>
#include <limits>
#include <utility>

namespace synod {
namespace {

prometheus::Histogram& NewHistogram(prometheus::Registry& registry, const char* name,
                                    const char* help, double upper_bound, int bucket_count) {
  prometheus::Histogram::BucketBoundaries bounds;
  for (int i = 0; i < bucket_count; ++i, upper_bound *= 2) bounds.push_back(upper_bound);
  return prometheus::BuildHistogram().Name(name).Help(help).Register(registry).Add({}, bounds);
}

constexpr uint64_t kFirstBoundMicros = 125;

double ToSeconds(uint64_t micros) {
  return static_cast<double>(micros) / 1e6;
}

}  // namespace

prometheus::Counter& NewCounter(prometheus::Registry& registry, const char* name,
                                const char* help) {
  return prometheus::BuildCounter().Name(name).Help(help).Register(registry).Add({});
}

prometheus::Gauge& NewGauge(prometheus::Registry& registry, const char* name, const char* help) {
  return prometheus::BuildGauge().Name(name).Help(help).Register(registry).Add({});
}

prometheus::Histogram& NewLatencyHistogram(prometheus::Registry& registry, const char* name,
                                           const char* help) {
  return NewHistogram(registry, name, help, 0.0000625, 21);
}

prometheus::Histogram& NewSizeHistogram(prometheus::Registry& registry, const char* name,
                                        const char* help) {
  return NewHistogram(registry, name, help, 1, 13);
}

void SampledCounter::Set(double total) {
  for (double previous = total_.load(); previous < total;) {
    if (total_.compare_exchange_weak(previous, total)) return counter_.Increment(total - previous);
  }
}

prometheus::MetricFamily CounterFamily(const char* name, const char* help) {
  return {name, help, prometheus::MetricType::Counter, {}};
}

prometheus::MetricFamily GaugeFamily(const char* name, const char* help) {
  return {name, help, prometheus::MetricType::Gauge, {}};
}

void AddSample(prometheus::MetricFamily& family, MetricLabels labels, double value) {
  prometheus::ClientMetric& metric = family.metric.emplace_back();
  metric.label = std::move(labels);
  const bool is_counter = family.type == prometheus::MetricType::Counter;
  (is_counter ? metric.counter.value : metric.gauge.value) = value;
}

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
