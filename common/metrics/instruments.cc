#include "common/metrics/instruments.h"

#include <utility>

namespace synod {
namespace {

prometheus::Histogram& NewHistogram(prometheus::Registry& registry, const char* name,
                                    const char* help, double upper_bound, int bucket_count) {
  prometheus::Histogram::BucketBoundaries bounds;
  for (int i = 0; i < bucket_count; ++i, upper_bound *= 2) bounds.push_back(upper_bound);
  return prometheus::BuildHistogram().Name(name).Help(help).Register(registry).Add({}, bounds);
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

}  // namespace synod
