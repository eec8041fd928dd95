// The /metrics endpoint, in the Prometheus text format, and the expiration times of certificates.
#ifndef SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_
#define SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_

#include <prometheus/metric_family.h>

#include <map>
#include <string>
#include <vector>

#include "common/http/server/endpoints.h"
#include "common/tls/certificates.h"

namespace synod {

HttpResponse MakeMetricsResponse(const std::vector<prometheus::MetricFamily>& metrics);

// Returns a gauge with the value 1 whose labels are the release and the commit of this program.
prometheus::MetricFamily BuildInfoMetric(const char* name);

// Returns `handlers` with two additions: the /certificates endpoint, which `synodctl doctor` reads,
// and the synod_certificate_* gauges in /metrics. `monitor` must outlive the handlers.
std::map<std::string, HttpHandler> WithCertificateEndpoints(
    std::map<std::string, HttpHandler> handlers, const CertificateMonitor* monitor);

}  // namespace synod

#endif  // SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_
