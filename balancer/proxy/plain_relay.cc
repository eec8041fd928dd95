#include "balancer/proxy/plain_relay.h"

#include <string>
#include <utility>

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

void PlainRelay::Begin() {
  call_.backend().request_body().StartRetaining();  // Keep the sent bytes for a retry.
  call_.backend().Start();
}

void PlainRelay::OnRequestData(absl::string_view bytes) {
  call_.ForwardRequestData(bytes, /*must_keep=*/[] { return false; });
}

void PlainRelay::OnRequestEnd(HeaderList&& trailers) {
  call_.ForwardRequestEnd(std::move(trailers));
}

bool PlainRelay::CanRetry() const {
  return !call_.response_started() && call_.backend().request_body().can_rewind() &&
         call_.is_client_connected();
}

void PlainRelay::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  if (end_stream) TakeLoadReport(headers, call_.backend().route());
  call_.backend().request_body().StopRetaining();  // No other attempt can follow.
  call_.StartResponse(headers, end_stream);
}

void PlainRelay::OnResponseData(absl::string_view bytes) {
  if (!call_.CountResponseMessages(bytes)) return;
  call_.ForwardResponseData(bytes);
  call_.UpdateBuffers();
  call_.OnResponseBodyChanged();
}

void PlainRelay::OnResponseEnd(HeaderList&& trailers) {
  TakeLoadReport(trailers, call_.backend().route());
  call_.EndResponse(std::move(trailers));
}

}  // namespace synod::balancer
