#include "balancer/proxy/plain_relay.h"

#include <string>

#include "absl/strings/escaping.h"
#include "xds/orca_load_report.pb.h"

namespace synod::balancer {
namespace {

// Records an ORCA report (gRFC A51). The client receives it too, unless the policy depends on it.
void TakeLoadReport(HeaderList& trailers, const Route& route) {
  LoadReportSlot& slot = route.backend->stats->load_report;
  static constexpr absl::string_view kKey = "endpoint-load-metrics-bin";
  const absl::string_view encoded = trailers.Get(kKey);
  if (encoded.empty()) return;
  std::string bytes;
  xds::data::orca::v3::OrcaLoadReport report;
  if (slot.is_empty() && absl::Base64Unescape(encoded, &bytes) && report.ParseFromString(bytes)) {
    slot.Put({report.rps_fractional(), report.eps(),
              report.application_utilization() > 0 ? report.application_utilization()
                                                   : report.cpu_utilization()});
  }
  if (route.view->policy == "weighted" && route.view->static_weights.empty())
    trailers.RemoveIf([](absl::string_view name) { return name == kKey; });
}

}  // namespace

void GenericCall::Begin() {
  backend_call_->request_body().StartRetaining();  // Keep the sent bytes for a retry.
  backend_call_->Start();
}

bool GenericCall::CanRetry() const {
  return !response_started() && backend_call_->request_body().can_rewind() && is_client_connected();
}

void GenericCall::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  if (end_stream) TakeLoadReport(headers, backend_call_->route());
  backend_call_->request_body().StopRetaining();  // No other attempt can follow.
  StartResponse(headers, end_stream);
}

void GenericCall::OnResponseData(absl::string_view bytes) {
  if (!CountResponseMessages(bytes)) return;
  response_body().Append(bytes);
  UpdateBuffers();
  OnResponseBodyChanged();
}

void GenericCall::OnResponseEnd(HeaderList&& trailers) {
  TakeLoadReport(trailers, backend_call_->route());
  EndResponse(std::move(trailers));
}

}  // namespace synod::balancer
