#include "common/metrics/metrics_endpoint.h"

#include <prometheus/text_serializer.h>

namespace synod {

HttpResponse MakeMetricsResponse(const std::vector<prometheus::MetricFamily>& metrics) {
  return {200, "text/plain; version=0.0.4; charset=utf-8",
          prometheus::TextSerializer().Serialize(metrics)};
}

}  // namespace synod
