#include "common/metrics/certificate_endpoints.h"

#include <prometheus/client_metric.h>
#include <prometheus/metric_type.h>

#include <utility>

#include "common/metrics/metrics_endpoint.h"

namespace synod {
namespace {

prometheus::MetricFamily MakeExpiryGauges(const CertificateMonitor& monitor) {
  prometheus::MetricFamily family{
      "synod_certificate_expiry_timestamp_seconds",
      "Earliest certificate expiry in the file given by each TLS flag, as a Unix timestamp",
      prometheus::MetricType::Gauge,
      {}};
  for (const CertificateExpiry& expiry : monitor.expiries()) {
    prometheus::ClientMetric& metric = family.metric.emplace_back();
    metric.label = {{"flag", expiry.flag}};
    metric.gauge.value = static_cast<double>(absl::ToUnixSeconds(expiry.not_after));
  }
  return family;
}

}  // namespace

std::map<std::string, HttpHandler> WithCertificateEndpoints(
    std::map<std::string, HttpHandler> handlers, const CertificateMonitor* monitor) {
  handlers["/certificates"] = [monitor](const HttpQuery&) {
    return HttpResponse{.body = FormatExpiries(monitor->expiries())};
  };
  HttpHandler& metrics = handlers["/metrics"];
  metrics = [base_handler = std::move(metrics), monitor](const HttpQuery& query) {
    HttpResponse response = base_handler(query);
    response.body += MakeMetricsResponse({MakeExpiryGauges(*monitor)}).body;
    return response;
  };
  return handlers;
}

}  // namespace synod
