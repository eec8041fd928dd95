// The /metrics endpoint, in the Prometheus text format.
#ifndef SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_
#define SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_

#include <prometheus/metric_family.h>

#include <vector>

#include "common/http/server/endpoints.h"

namespace synod {

HttpResponse MakeMetricsResponse(const std::vector<prometheus::MetricFamily>& metrics);

}  // namespace synod

#endif  // SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_
