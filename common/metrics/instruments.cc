#include "common/metrics/instruments.h"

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
  return NewHistogram(registry, name, help, 0.0000625, 16);
}

prometheus::Histogram& NewSizeHistogram(prometheus::Registry& registry, const char* name,
                                        const char* help) {
  return NewHistogram(registry, name, help, 1, 13);
}

}  // namespace synod
