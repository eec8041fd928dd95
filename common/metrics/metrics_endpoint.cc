#include "common/metrics/metrics_endpoint.h"

#include <prometheus/text_serializer.h>

#include <utility>

#include "common/base/version.h"

namespace synod {

HttpResponse MakeMetricsResponse(const std::vector<prometheus::MetricFamily>& metrics) {
  return {200, "text/plain; version=0.0.4; charset=utf-8",
          prometheus::TextSerializer().Serialize(metrics)};
}

prometheus::MetricFamily BuildInfoMetric(std::string name) {
  prometheus::ClientMetric metric;
  metric.label = {{"release", BuildRelease()}, {"commit", BuildCommit()}};
  metric.gauge.value = 1;
  return {std::move(name),
          "Always 1; the labels identify the running build",
          prometheus::MetricType::Gauge,
          {std::move(metric)}};
}

}  // namespace synod
