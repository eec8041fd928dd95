// Short ways to make the instruments of a Prometheus registry, one of a name each.
//
// Thread-safety: as the registry's.
#ifndef SYNOD_COMMON_METRICS_INSTRUMENTS_H_
#define SYNOD_COMMON_METRICS_INSTRUMENTS_H_

#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>

namespace synod {

prometheus::Counter& NewCounter(prometheus::Registry& registry, const char* name, const char* help);
prometheus::Gauge& NewGauge(prometheus::Registry& registry, const char* name, const char* help);

// Buckets in powers of two: from 62.5 us to 2 s, and from 1 to 4096.
prometheus::Histogram& NewLatencyHistogram(prometheus::Registry& registry, const char* name,
                                           const char* help);
prometheus::Histogram& NewSizeHistogram(prometheus::Registry& registry, const char* name,
                                        const char* help);

}  // namespace synod

#endif  // SYNOD_COMMON_METRICS_INSTRUMENTS_H_
