// The settings of tracing, which both servers read from the same flags and from OpenTelemetry's
// environment variables. A flag takes precedence over a variable.
//
// Source: https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables/.
// Thread safety: none.
#ifndef SYNOD_COMMON_TRACING_TRACING_OPTIONS_H_
#define SYNOD_COMMON_TRACING_TRACING_OPTIONS_H_

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/config/flags.h"
#include "common/net/url.h"
#include "common/tls/tls_files.h"

namespace synod::tracing {

using Attributes = std::map<std::string, std::string>;

inline constexpr char kServiceNameKey[] = "service.name";
inline constexpr char kInstanceIdKey[] = "service.instance.id";

struct SamplingOptions {
  double ratio = 1;  // The share of the calls that are traced.
  bool follows_caller =
      true;  // A call with a traceparent keeps its decision, regardless of `ratio`.
  int max_calls_per_second = 1000;
};

struct ExportOptions {
  Url endpoint = {};
  TlsFiles tls = {};
  std::map<std::string, std::string> headers = {};  // May contain secrets.
  Attributes resource = {};                         // Describes the process.
  absl::Duration timeout = absl::Seconds(10);
  absl::Duration interval = absl::Seconds(1);  // A full batch is sent earlier.
  size_t max_queued_spans = 8192;
  size_t max_batch_spans = 512;
};

struct TracingOptions {
  SamplingOptions sampling = {};
  ExportOptions exporting = {};
};

// Raw flag values. An empty string means that the flag is not set.
struct TracingFlags {
  void AddTo(Flags& flags);

  // Returns nullopt if tracing is off, and InvalidArgument for an invalid flag. `resource` has the
  // attributes that apply unless a variable replaces them.
  //
  // A platform may set the variables for all of its programs, so an unusable one only adds a line
  // to `warnings`.
  absl::StatusOr<std::optional<TracingOptions>> Parse(const Flags::Values& environment,
                                                      Attributes resource,
                                                      std::vector<std::string>& warnings) const;

  std::string endpoint = {};
  TlsFiles tls = {};
  std::string ratio = {};
  int max_calls_per_second = SamplingOptions().max_calls_per_second;
};

}  // namespace synod::tracing

#endif  // SYNOD_COMMON_TRACING_TRACING_OPTIONS_H_
