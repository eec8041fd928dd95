// The /metrics endpoint, in the Prometheus text format.
#ifndef SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_
#define SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_

#include <prometheus/metric_family.h>

#include <string>
#include <vector>

#include "common/http/server/endpoints.h"

namespace synod {

HttpResponse MakeMetricsResponse(const std::vector<prometheus::MetricFamily>& metrics);

// Returns a gauge with the value 1 whose labels are the release and the commit of this program.
prometheus::MetricFamily BuildInfoMetric(std::string name);

}  // namespace synod

#endif  // SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_
