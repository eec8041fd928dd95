// What a server needs for tracing. docs/operating/tracing.md describes the spans.
//
// Thread-safe.
#ifndef SYNOD_COMMON_TRACING_TRACER_H_
#define SYNOD_COMMON_TRACING_TRACER_H_

#include <memory>
#include <optional>
#include <utility>

#include "absl/status/statusor.h"
#include "common/base/status_macros.h"
#include "common/tracing/exporter.h"
#include "common/tracing/sampler.h"

namespace synod::tracing {

struct Tracer {
  // Returns null if there are no options. `clock` and `log` must outlive the tracer.
  static absl::StatusOr<std::shared_ptr<Tracer>> Start(const std::optional<TracingOptions>& options,
                                                       const Clock* clock, Logger* log) {
    if (!options) return nullptr;
    const ExportOptions& exporting = options->exporting;
    std::shared_ptr<TlsContext> tls;
    if (exporting.endpoint.scheme == "https") {
      ASSIGN_OR_RETURN(tls, TlsContext::Load(TlsContext::Side::kClient, exporting.tls, clock, log));
    }
    log->Info("exporting spans").With("endpoint", exporting.endpoint.ToString());
    return std::make_shared<Tracer>(*options, std::move(tls), clock, log);
  }

  Tracer(const TracingOptions& options, std::shared_ptr<TlsContext> tls, const Clock* clock,
         Logger* log)
      : sampler(options.sampling, clock), exporter(options.exporting, std::move(tls), clock, log) {}

  Sampler sampler;
  Exporter exporter;
};

}  // namespace synod::tracing

#endif  // SYNOD_COMMON_TRACING_TRACER_H_
