#include "common/metrics/metrics_endpoint.h"

#include <prometheus/text_serializer.h>

#include <utility>
#include <vector>

#include "absl/time/clock.h"
#include "common/base/version.h"
#include "common/metrics/instruments.h"

namespace synod {
namespace {

std::vector<prometheus::MetricFamily> MakeExpiryGauges(const CertificateMonitor& monitor) {
  prometheus::MetricFamily timestamps = GaugeFamily(
      "synod_certificate_expiry_timestamp_seconds",
      "Earliest certificate expiry in the file given by each TLS flag, as a Unix timestamp");
  prometheus::MetricFamily expiring = GaugeFamily(
      "synod_certificate_expiring",
      "1 if less than 30 days and less than a quarter of the certificate's lifetime remain");
  for (const CertificateExpiry& expiry : monitor.expiries()) {
    const MetricLabels labels = {{"flag", expiry.flag}};
    AddSample(timestamps, labels, static_cast<double>(absl::ToUnixSeconds(expiry.not_after)));
    AddSample(expiring, labels, expiry.StateAt(absl::Now()) != CertificateExpiry::State::kValid);
  }
  return {std::move(timestamps), std::move(expiring)};
}

}  // namespace

HttpResponse MakeMetricsResponse(const std::vector<prometheus::MetricFamily>& metrics) {
  return {200, "text/plain; version=0.0.4; charset=utf-8",
          prometheus::TextSerializer().Serialize(metrics)};
}

prometheus::MetricFamily BuildInfoMetric(const char* name) {
  auto family = GaugeFamily(name, "Always 1; the labels identify the running build");
  AddSample(family, {{"release", BuildRelease()}, {"commit", BuildCommit()}}, 1);
  return family;
}

std::map<std::string, HttpHandler> WithCertificateEndpoints(
    std::map<std::string, HttpHandler> handlers, const CertificateMonitor* monitor) {
  handlers["/certificates"] = [monitor](const HttpQuery&) {
    return HttpResponse{.body = FormatExpiries(monitor->expiries())};
  };
  HttpHandler& metrics = handlers["/metrics"];
  metrics = [base_handler = std::move(metrics), monitor](const HttpQuery& query) {
    HttpResponse response = base_handler(query);
    response.body += MakeMetricsResponse(MakeExpiryGauges(*monitor)).body;
    return response;
  };
  return handlers;
}

}  // namespace synod
