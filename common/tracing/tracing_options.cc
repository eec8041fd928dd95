#include "common/tracing/tracing_options.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/base/utf8.h"
#include "common/tls/tls_context.h"

namespace synod::tracing {
namespace {

constexpr int64_t kMaxVariableNumber = 1'000'000;  // The limit on spans or milliseconds.
// Such a batch stays below the 4 MiB that a collector accepts by default.
constexpr size_t kMaxBatchSpans = 2048;

// Reads the variables. An empty one counts as unset.
class OtelVariables {
 public:
  OtelVariables(const Flags::Values* environment, std::vector<std::string>* warnings)
      : environment_(*environment), warnings_(*warnings) {}

  std::string Get(const std::string& name) const {
    const auto found = environment_.find(name);
    return found == environment_.end() ? ""
                                       : std::string(absl::StripAsciiWhitespace(found->second));
  }
  std::string GetLowercase(const std::string& name) const {
    return absl::AsciiStrToLower(Get(name));
  }
  std::optional<int64_t> GetNumber(const std::string& name) const {
    if (Get(name).empty()) return std::nullopt;
    const absl::StatusOr<int64_t> number = ParseInteger(Get(name), 1, kMaxVariableNumber);
    if (number.ok()) return *number;
    Ignore(name, absl::StrCat(QuoteValue(Get(name)), " ", number.status().message()));
    return std::nullopt;
  }

  // Returns the name of the exporter's variable for traces if that is set, or else the general one.
  std::string OfExporter(absl::string_view suffix) const {
    const std::string name = absl::StrCat("OTEL_EXPORTER_OTLP_TRACES_", suffix);
    return Get(name).empty() ? absl::StrCat("OTEL_EXPORTER_OTLP_", suffix) : name;
  }

  void Ignore(const std::string& name, absl::string_view reason) const {
    warnings_.push_back(absl::StrCat(name, " is ignored: ", reason));
  }

 private:
  const Flags::Values& environment_;
  std::vector<std::string>& warnings_;
};

std::optional<double> ParseRatio(absl::string_view text) {
  double ratio = 0;
  if (!absl::SimpleAtod(text, &ratio) || !(ratio >= 0 && ratio <= 1)) return std::nullopt;
  return ratio;
}

absl::StatusOr<Url> ParseCollector(const std::string& text, bool uses_tls) {
  // The parsers quote the text in their errors.
  if (text.contains('@') || text.contains('?')) {
    return absl::InvalidArgumentError(
        "the URL must have no user and no query; put credentials in OTEL_EXPORTER_OTLP_HEADERS");
  }
  if (text.contains("://")) return ParseUrl(text);
  ASSIGN_OR_RETURN(const HostPort address, ParseHostPort(text));
  return Url{uses_tls ? "https" : "http", address};
}

// Returns nullopt if the variables do not ask for an export that Synod can make.
std::optional<Url> FindCollector(const OtelVariables& variables) {
  const std::string name = variables.OfExporter("ENDPOINT");
  const std::string exporters = variables.GetLowercase("OTEL_TRACES_EXPORTER");
  if (variables.Get(name).empty() || variables.GetLowercase("OTEL_SDK_DISABLED") == "true" ||
      (!exporters.empty() && !std::ranges::contains(SplitList(exporters), "otlp")))
    return std::nullopt;

  const std::string protocol = variables.GetLowercase(variables.OfExporter("PROTOCOL"));
  if (!protocol.empty() && protocol != "grpc") {
    variables.Ignore(name, absl::StrCat("Synod exports only over gRPC, not ", QuoteValue(protocol),
                                        "; set --otlp-endpoint"));
    return std::nullopt;
  }
  const bool is_insecure = variables.GetLowercase(variables.OfExporter("INSECURE")) == "true";
  const absl::StatusOr<Url> url = ParseCollector(variables.Get(name), !is_insecure);
  if (url.ok()) return *url;
  variables.Ignore(name, url.status().message());
  return std::nullopt;
}

TlsFiles FindTlsFiles(const OtelVariables& variables) {
  return {.certificate = variables.Get(variables.OfExporter("CLIENT_CERTIFICATE")),
          .key = variables.Get(variables.OfExporter("CLIENT_KEY")),
          .trusted_ca = variables.Get(variables.OfExporter("CERTIFICATE"))};
}

// Reads KEY=VALUE,KEY=VALUE with percent-encoded values. The warning omits them, because they may
// be secrets.
Attributes ReadPairs(const OtelVariables& variables, const std::string& name,
                     bool (*is_valid)(const std::string& key, const std::string& value)) {
  Attributes pairs;
  for (const std::string& item : SplitList(variables.Get(name))) {
    const auto [key, encoded] = SplitAssignment(item);
    const std::string& value = pairs[key] = PercentDecode(encoded);
    if (!key.empty() && item.contains('=') && is_valid(key, value)) continue;
    variables.Ignore(name, "it is not a list of the form KEY=VALUE,KEY=VALUE");
    return {};
  }
  return pairs;
}

bool IsValidMetadata(const std::string& key, const std::string& value) {
  const auto is_key_character = [](unsigned char c) {
    return absl::ascii_isalnum(c) || c == '-' || c == '_' || c == '.';
  };
  return std::ranges::all_of(key, is_key_character) &&
         std::ranges::all_of(value, absl::ascii_isprint);
}

bool IsValidAttribute(const std::string& key, const std::string& value) {
  return IsUtf8(key) && IsUtf8(value);
}

void ReadExportVariables(const OtelVariables& variables, ExportOptions& options) {
  for (auto& [key, value] : ReadPairs(variables, variables.OfExporter("HEADERS"), IsValidMetadata))
    options.headers[absl::AsciiStrToLower(key)] = std::move(value);
  for (auto& [key, value] : ReadPairs(variables, "OTEL_RESOURCE_ATTRIBUTES", IsValidAttribute))
    options.resource[key] = std::move(value);
  if (const std::string name = variables.Get("OTEL_SERVICE_NAME"); !name.empty() && IsUtf8(name))
    options.resource[kServiceNameKey] = name;

  if (const auto ms = variables.GetNumber(variables.OfExporter("TIMEOUT")))
    options.timeout = absl::Milliseconds(*ms);
  if (const auto ms = variables.GetNumber("OTEL_BSP_SCHEDULE_DELAY"))
    options.interval = absl::Milliseconds(*ms);
  if (const auto count = variables.GetNumber("OTEL_BSP_MAX_QUEUE_SIZE"))
    options.max_queued_spans = static_cast<size_t>(*count);
  if (const auto count = variables.GetNumber("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"))
    options.max_batch_spans = static_cast<size_t>(*count);
  options.max_batch_spans =
      std::min({options.max_batch_spans, options.max_queued_spans, kMaxBatchSpans});
}

void ReadSamplerVariables(const OtelVariables& variables, SamplingOptions& options) {
  const std::string text = variables.GetLowercase("OTEL_TRACES_SAMPLER");
  if (text.empty()) return;
  absl::string_view sampler = text;
  const bool follows_caller = absl::ConsumePrefix(&sampler, "parentbased_");
  if (sampler != "always_on" && sampler != "always_off" && sampler != "traceidratio") {
    return variables.Ignore("OTEL_TRACES_SAMPLER",
                            "allowed: always_on, always_off and traceidratio, each with or without "
                            "the prefix parentbased_");
  }
  options.follows_caller = follows_caller;
  options.ratio = sampler == "always_off" ? 0 : 1;

  const std::string argument = variables.Get("OTEL_TRACES_SAMPLER_ARG");
  if (sampler != "traceidratio" || argument.empty()) return;
  const std::optional<double> ratio = ParseRatio(argument);
  if (!ratio) return variables.Ignore("OTEL_TRACES_SAMPLER_ARG", "it is not a number from 0 to 1");
  options.ratio = *ratio;
}

absl::Status CheckCollectorTls(const ExportOptions& options) {
  if (options.tls.empty()) return absl::OkStatus();
  if (options.endpoint.scheme != "https")
    return absl::InvalidArgumentError("TLS files are set, but the URL does not begin with https");
  if (options.tls.certificate.empty() != options.tls.key.empty())
    return absl::InvalidArgumentError("the client certificate and its key must be set together");
  return TlsContext::Check(options.tls);
}

absl::Status EndpointFlagError(const absl::Status& status) {
  return absl::InvalidArgumentError(absl::StrCat("--otlp-endpoint: ", status.message()));
}

}  // namespace

void TracingFlags::AddTo(Flags& flags) {
  flags.BeginGroup("Tracing");
  flags.Add("otlp-endpoint=URL", &endpoint,
            "OpenTelemetry collector that receives spans over gRPC, such as http://collector:4317 "
            "(default: OTEL_EXPORTER_OTLP_ENDPOINT, or no tracing)");
  flags.Add("otlp-trusted-ca-file=FILE", &tls.trusted_ca,
            "PEM file with the CA that signs the collector's certificate (default: the system's)");
  flags.Add("otlp-cert-file=FILE", &tls.certificate,
            "PEM file with the client certificate to present to the collector");
  flags.Add("otlp-key-file=FILE", &tls.key, "PEM file with the private key for --otlp-cert-file");
  flags.Add("trace-ratio=FRACTION", &ratio,
            "Share of the calls without a traceparent that start a trace, from 0 to 1 (default: "
            "OTEL_TRACES_SAMPLER, or 1)");
  flags.Add("trace-max-rate", &max_calls_per_second,
            "Maximum calls per second that continue a trace; a tenth as many may start one");
}

absl::StatusOr<std::optional<TracingOptions>> TracingFlags::Parse(
    const Flags::Values& environment, Attributes resource,
    std::vector<std::string>& warnings) const {
  const std::optional<double> flag_ratio = ParseRatio(ratio);
  if (!ratio.empty() && !flag_ratio) {
    return absl::InvalidArgumentError(
        absl::StrCat("--trace-ratio: ", QuoteValue(ratio), " is not a number from 0 to 1"));
  }
  if (max_calls_per_second < 1)
    return absl::InvalidArgumentError("--trace-max-rate must be at least 1");

  const OtelVariables variables(&environment, &warnings);
  TracingOptions options{.sampling = {.max_calls_per_second = max_calls_per_second},
                         .exporting = {.tls = tls, .resource = std::move(resource)}};
  ExportOptions& exporting = options.exporting;
  if (!endpoint.empty()) {
    const absl::StatusOr<Url> url = ParseCollector(endpoint, /*uses_tls=*/!tls.empty());
    if (!url.ok()) return EndpointFlagError(url.status());
    exporting.endpoint = *url;
  } else if (const std::optional<Url> url = FindCollector(variables)) {
    exporting.endpoint = *url;
  } else {
    return std::nullopt;
  }

  if (tls.empty() && exporting.endpoint.scheme == "https") exporting.tls = FindTlsFiles(variables);
  if (const absl::Status status = CheckCollectorTls(exporting); !status.ok()) {
    if (!endpoint.empty() || !tls.empty()) return EndpointFlagError(status);
    variables.Ignore(variables.OfExporter("ENDPOINT"), status.message());
    return std::nullopt;
  }

  ReadExportVariables(variables, exporting);
  if (flag_ratio) {
    options.sampling.ratio = *flag_ratio;
  } else {
    ReadSamplerVariables(variables, options.sampling);
  }
  return options;
}

}  // namespace synod::tracing
