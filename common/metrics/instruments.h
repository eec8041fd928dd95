// Convenience functions that register unlabeled metrics in a Prometheus registry.
//
// Thread safety: same as the registry.
#ifndef SYNOD_COMMON_METRICS_INSTRUMENTS_H_
#define SYNOD_COMMON_METRICS_INSTRUMENTS_H_

#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>

namespace synod {

prometheus::Counter& NewCounter(prometheus::Registry& registry, const char* name, const char* help);
prometheus::Gauge& NewGauge(prometheus::Registry& registry, const char* name, const char* help);

// Each bucket's upper bound is twice the previous one. The bounds range from 62.5 us to 2 s for
// latencies, and from 1 to 4096 for sizes.
prometheus::Histogram& NewLatencyHistogram(prometheus::Registry& registry, const char* name,
                                           const char* help);
prometheus::Histogram& NewSizeHistogram(prometheus::Registry& registry, const char* name,
                                        const char* help);

}  // namespace synod

#endif  // SYNOD_COMMON_METRICS_INSTRUMENTS_H_
