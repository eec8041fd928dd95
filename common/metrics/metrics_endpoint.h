// The /metrics endpoint, in the Prometheus text format, and the metrics that every program exports:
// its build, the expiration times of its certificates, and the standard process_* metrics.
//
// Thread safety: thread-safe.
#ifndef SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_
#define SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_

#include <prometheus/metric_family.h>

#include <map>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "absl/types/span.h"
#include "common/http/server/endpoints.h"
#include "common/tls/certificates.h"

namespace synod {

HttpResponse MakeMetricsResponse(const std::vector<prometheus::MetricFamily>& metrics);

// Returns a gauge with the value 1 whose labels are the release and the commit of this program.
prometheus::MetricFamily BuildInfoMetric(const char* name);

// Returns a counter with one sample for each of the first `counts.size()` limits in kLimits.
prometheus::MetricFamily LimitMetric(const char* name, absl::Span<const uint64_t> counts);

// Returns `handlers` with two additions: the /certificates endpoint, which `synodctl doctor` reads,
// and the synod_certificate_* gauges in /metrics. `monitor` must outlive the handlers.
std::map<std::string, HttpHandler> WithCertificateEndpoints(
    std::map<std::string, HttpHandler> handlers, const CertificateMonitor* monitor);

// Returns the user and system CPU time that this process has used.
absl::Duration ProcessCpuTime();

// Appends the CPU time, memory, file descriptors and start time of this process. A metric is
// omitted if its source in /proc cannot be read.
void AppendProcessMetrics(std::vector<prometheus::MetricFamily>& families);

}  // namespace synod

#endif  // SYNOD_COMMON_METRICS_METRICS_ENDPOINT_H_
