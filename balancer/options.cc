#include "balancer/options.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "balancer/policies/policy.h"
#include "common/base/status_macros.h"
#include "common/limits/resource_limits.h"
#include "common/log/log_outputs.h"
#include "common/tls/tls_context.h"

namespace synod::balancer {
namespace {

constexpr int kMaxThreads = 256;
constexpr int kMaxEjectionFailures = 1'000'000;

absl::Status WithFlagName(absl::string_view flag, const absl::Status& status) {
  return {status.code(), absl::StrCat("--", flag, ": ", status.message())};
}

// Assigns the parsed value to `target`. If parsing failed, stores the error in `status`, prefixed
// with the flag name. An earlier error in `status` is not overwritten.
template <class T>
void AssignOrRecordError(absl::string_view flag, absl::StatusOr<T> parsed, T& target,
                         absl::Status& status) {
  if (parsed.ok()) {
    target = *std::move(parsed);
  } else if (status.ok()) {
    status = WithFlagName(flag, parsed.status());
  }
}

absl::Status CheckTls(const FlagValues& values) {
  for (const ServerTlsFlags* tls : {&values.client_tls, &values.admin_tls}) {
    const bool has_ca = !tls->files.trusted_ca.empty();
    RETURN_IF_ERROR(
        tls->Check(has_ca ? absl::StrCat("--", tls->prefix, "trusted-ca-file requires TLS") : ""));
  }
  const TlsFiles& backend_tls = values.backend_tls;
  if (backend_tls.certificate.empty() != backend_tls.key.empty()) {
    return absl::InvalidArgumentError(
        "--backend-cert-file and --backend-key-file must be set together");
  }
  if (!backend_tls.empty() && backend_tls.trusted_ca.empty()) {
    return absl::InvalidArgumentError("--backend-cert-file requires --backend-trusted-ca-file");
  }
  return absl::OkStatus();
}

void AddRoutingFlags(Flags& flags, FlagValues* values) {
  flags.BeginGroup("Routing");
  flags.AddChoice("policy", &values->policy, PolicyNames(), "Load balancing policy");
  flags.Add("weights=NAME=INT,...", &values->weights,
            "Static weights by node name or address (n1=5,n2=3), for the weighted and "
            "least_request policies");
  flags.Add("hash-metadata-key=KEY", &values->hash_metadata_key,
            "Request metadata whose value selects the backend under the ring_hash policy");
  flags.AddChoice("write-routing", &values->write_routing, {"leader", "policy"},
                  "Whether writes go to the leader or are balanced by --policy");
  flags.Add("zone=ZONE", &values->zone,
            "Zone of this balancer; backends in this zone are preferred");
  flags.Add("backend-zones=NAME=ZONE,...", &values->backend_zones,
            "Zones of the backends by node name or address (n1=a,n2=b)");
  flags.Add("slow-start", &values->slow_start,
            "Time over which a new backend's share of the calls grows; 0 disables slow start");

  flags.BeginGroup("Ejection of failing backends");
  flags.Add("ejection-failures", &values->ejection_failures,
            "Number of consecutive failures after which a backend is ejected; 0 disables ejection");
  flags.Add("ejection-time", &values->ejection_time,
            "Duration of a backend's first ejection; repeated ejections last longer");
  flags.Add("max-ejection-time", &values->max_ejection_time, "Maximum duration of an ejection");
}

// Sets `control.settings` and `control.ejection`. Requires `control.seeds` to be set.
absl::Status SetRoutingOptions(const FlagValues& values, ControlOptions& control) {
  Settings& settings = control.settings;
  absl::Status status;
  AssignOrRecordError("weights", ParseWeights(values.weights), settings.weights, status);
  AssignOrRecordError("write-routing", ParseWriteRouting(values.write_routing),
                      settings.write_routing, status);
  AssignOrRecordError("backend-zones", ParseZones(values.backend_zones), settings.backend_zones,
                      status);
  if (!status.ok()) return status;
  if (values.generic && !control.seeds.dns_target) {
    status = CheckWeightNames(settings.weights, control.seeds.addresses);
    if (!status.ok()) return WithFlagName("weights", status);
  }
  if (values.hash_metadata_key.empty()) {
    return absl::InvalidArgumentError("--hash-metadata-key must not be empty");
  }
  if (values.ejection_failures < 0 || values.ejection_failures > kMaxEjectionFailures) {
    return absl::InvalidArgumentError(
        absl::StrCat("--ejection-failures: ", values.ejection_failures,
                     " is out of range; must be between 0 and ", kMaxEjectionFailures));
  }
  if (values.ejection_time <= absl::ZeroDuration() ||
      values.ejection_time > values.max_ejection_time) {
    return absl::InvalidArgumentError(
        absl::StrCat("--ejection-time must be positive and at most --max-ejection-time (",
                     absl::FormatDuration(values.max_ejection_time), ")"));
  }
  settings.policy = values.policy;
  settings.hash_metadata_key = absl::AsciiStrToLower(values.hash_metadata_key);
  settings.zone = values.zone;
  settings.slow_start = values.slow_start;
  control.ejection = {.consecutive_failures = static_cast<uint32_t>(values.ejection_failures),
                      .base_time = values.ejection_time,
                      .max_time = values.max_ejection_time};
  return CheckSettings(settings);
}

void AddFailoverFlags(Flags& flags, FlagValues* values) {
  flags.BeginGroup("Retries");
  flags.Add("retry-max-wait", &values->retry_max_wait,
            "Maximum time that a call waits for the cluster to recover; 0s disables waiting, "
            "sessions and stream resumption");
  flags.Add("retry-max-request-bytes", AsSize{&values->retry_max_request_bytes},
            "Size of the largest request that is kept for a retry");
  flags.Add("retry-memory-bytes", AsSize{&values->retry_memory_bytes},
            "Total memory for large requests and responses that are kept for retries");
  flags.Add("retry-budget", &values->retry_budget,
            "Size of each worker's retry budget in tokens; a failure costs 1, a success returns "
            "0.1, and immediate retries stop at half");
}

absl::Status ApplyFailoverFlags(const FlagValues& values, ProxyOptions& options) {
  for (const auto& [flag, is_negative] :
       {std::pair("retry-max-wait", values.retry_max_wait < absl::ZeroDuration()),
        std::pair("retry-max-request-bytes", values.retry_max_request_bytes < 0),
        std::pair("retry-memory-bytes", values.retry_memory_bytes < 0),
        std::pair("retry-budget", values.retry_budget < 0)}) {
    if (is_negative) return WithFlagName(flag, absl::InvalidArgumentError("must not be negative"));
  }
  if (!values.advertise_client_urls.empty()) {
    const auto urls = ParseUrlList(values.advertise_client_urls);
    if (!urls.ok()) return WithFlagName("advertise-client-urls", urls.status());
    options.advertised_urls =
        absl::StrJoin(*urls, ",", [](std::string* out, const Url& url) { *out += url.ToString(); });
  }
  options.share_port = values.socket_reuse_port;
  options.forward_client_names = values.client_tls.client_cert_auth;
  options.max_wait = values.retry_max_wait;
  options.replay_buffer_bytes = static_cast<size_t>(values.retry_max_request_bytes);
  options.retry_memory_bytes = static_cast<size_t>(values.retry_memory_bytes);
  options.retry_budget.max_tokens = values.retry_budget;
  return absl::OkStatus();
}

void AddTlsFlags(Flags& flags, FlagValues* values) {
  flags.BeginGroup("TLS for clients");
  values->client_tls.AddTo(flags, "clients");
  flags.BeginGroup("TLS for administrators");
  values->admin_tls.AddTo(flags, "administrators");
  flags.BeginGroup("TLS for backends");
  flags.Add(
      "backend-trusted-ca-file=FILE", &values->backend_tls.trusted_ca,
      "PEM file with the CA that signs the backends' certificates; enables TLS to the backends");
  flags.Add("backend-cert-file=FILE", &values->backend_tls.certificate,
            "PEM file with the client certificate to present to the backends");
  flags.Add("backend-key-file=FILE", &values->backend_tls.key,
            "PEM file with the private key for --backend-cert-file");
  flags.BeginGroup("TLS versions and ciphers");
  values->tls_policy.AddTo(flags);
}

void AddExamples(Flags& flags) {
  flags.AddExample("Serve a cluster to clients on other machines",
                   "--listen=0.0.0.0:2379 --backends=n1:2379,n2:2379,n3:2379");
  flags.AddExample("Send half of the reads to n1",
                   "--backends=n1:2379,n2:2379,n3:2379 --policy=weighted --weights=n1=2,n2=1,n3=1");
  flags.AddExample("Balance any gRPC service whose backends are listed in DNS",
                   "--generic --listen=0.0.0.0:50051 --backends=dns:///greeter:50051");
}

void AddAccessLogFlags(Flags& flags, FlagValues* values) {
  flags.Add("access-log-outputs=LIST", &values->access_log_outputs,
            "Comma-separated list of destinations for a JSON access log: stderr, stdout, or the "
            "path of a file (default: no access log)");
  flags.Add("access-log-sample", &values->access_log.sample_one_in,
            "Log one in this many calls, in addition to failed, slow and traced calls; 0 logs only "
            "those calls");
  flags.Add("slow-request-threshold", &values->access_log.slow_threshold,
            "Latency from which a unary call counts as slow, for the access log and the diagnosis; "
            "0 means never");
  flags.Add("access-log-max-rate", &values->access_log.max_lines_per_second,
            "Maximum lines per second for each kind of call: failed, slow, traced and sampled");
}

absl::Status ApplyAccessLogFlags(const FlagValues& values, Options& options) {
  if (values.access_log.sample_one_in < 0) {
    return absl::InvalidArgumentError("--access-log-sample must not be negative");
  }
  if (values.access_log.max_lines_per_second < 1) {
    return absl::InvalidArgumentError("--access-log-max-rate must be at least 1");
  }
  options.access_log_outputs = values.access_log_outputs;
  options.access_log = values.access_log;
  return absl::OkStatus();
}

}  // namespace

void AddFlags(Flags& flags, FlagValues* values) {
  AddExamples(flags);
  flags.BeginGroup("Backends");
  flags.Add("backends=LIST", &values->backends,
            "Backends, or seed addresses for member discovery: host:port,host:port or "
            "dns:///name:port (required)");
  flags.Add("generic", &values->generic,
            "Proxy any gRPC service: disable member discovery and route all calls according to "
            "--policy");
  flags.Add("backend-user=NAME:PASSWORD", &values->backend_user,
            "Credentials (NAME:PASSWORD) for member discovery when authentication is enabled. "
            "The user does not need any permissions. "
            "Not required if the nodes accept the certificate in --backend-cert-file");

  flags.BeginGroup("Clients");
  flags.Add("listen=HOST:PORT", &values->listen, "Address to serve clients on");
  flags.Add("advertise-client-urls=URLS", &values->advertise_client_urls,
            "Comma-separated URLs that replace the members' client URLs in the member list, so "
            "that clients stay behind the balancer");
  flags.Add("host-whitelist=LIST", &values->host_whitelist,
            "Comma-separated host names allowed in the Host header of plaintext HTTP requests; * "
            "allows all");
  flags.Add("threads", &values->threads, "Number of proxy worker threads; 0 means one per core");
  flags.Add("drain-timeout", &values->drain_timeout,
            "Maximum time to wait for in-flight calls after SIGTERM");
  flags.Add("socket-reuse-port", &values->socket_reuse_port,
            "Share the listening ports with another balancer (SO_REUSEPORT), so that a replacement "
            "can start before this one stops");

  AddRoutingFlags(flags, values);
  AddFailoverFlags(flags, values);

  flags.BeginGroup("Administration");
  flags.Add("admin-listen=HOST:PORT", &values->admin_listen,
            "Address for the web console, /metrics, /healthz, /readyz and /state");
  flags.Add("console-controls", &values->console_controls,
            "Let everyone who can connect to --admin-listen change the policy and the weights and "
            "drain backends in the web console");
  flags.Add("admin-grpc-listen=HOST:PORT", &values->admin_grpc_listen,
            "Address for the gRPC admin service (synod.balancer.v1.Admin)");

  flags.BeginGroup("Logging");
  flags.AddChoice("log-level", &values->log_level, {"debug", "info", "warn", "error"},
                  "Minimum log level; debug is currently equivalent to info");
  flags.AddChoice("log-format", &values->log_format, {"text", "json"}, "Format of log lines");
  flags.Add("audit-log-outputs=LIST", &values->audit_log_outputs, kAuditLogOutputsHelp);
  AddAccessLogFlags(flags, values);
  AddTlsFlags(flags, values);
}

absl::StatusOr<Options> OptionsFromFlags(const FlagValues& values) {
  Options options;
  absl::Status status;
  if (values.backends.empty()) {
    return absl::InvalidArgumentError(
        "--backends is required: host:port,host:port or dns:///name:port");
  }
  HostPort listen_address;
  AssignOrRecordError("listen", ParseHostPort(values.listen), listen_address, status);
  AssignOrRecordError("admin-listen", ParseHostPort(values.admin_listen), options.admin_listen,
                      status);
  AssignOrRecordError("admin-grpc-listen", ParseHostPort(values.admin_grpc_listen),
                      options.admin_grpc_listen, status);
  AssignOrRecordError("backends", ParseSeeds(values.backends), options.control.seeds, status);
  if (!status.ok()) return status;
  RETURN_IF_ERROR(CheckNoAddressConflicts({{"listen", listen_address},
                                           {"admin-listen", options.admin_listen},
                                           {"admin-grpc-listen", options.admin_grpc_listen}}));

  RETURN_IF_ERROR(SetRoutingOptions(values, options.control));
  if (values.threads < 0 || values.threads > kMaxThreads) {
    return absl::InvalidArgumentError(absl::StrCat(
        "--threads: ", values.threads, " is out of range; must be between 0 and ", kMaxThreads));
  }
  RETURN_IF_ERROR(CheckTls(values));
  RETURN_IF_ERROR(ApplyFailoverFlags(values, options.proxy));
  RETURN_IF_ERROR(ApplyAccessLogFlags(values, options));
  options.client_tls = values.client_tls.files;
  options.admin_tls = values.admin_tls.files;
  options.backend_tls = values.backend_tls;
  for (TlsFiles* files : {&options.client_tls, &options.admin_tls, &options.backend_tls}) {
    files->policy = values.tls_policy;
    RETURN_IF_ERROR(TlsContext::Check(*files));
  }
  if (!values.backend_user.empty()) {
    const size_t colon = values.backend_user.find(':');
    if (colon == 0 || colon == std::string::npos) {
      return absl::InvalidArgumentError("--backend-user must be NAME:PASSWORD");
    }
    options.control.backend_user = values.backend_user.substr(0, colon);
    options.control.backend_password = values.backend_user.substr(colon + 1);
  }
  options.console_controls = values.console_controls;
  options.control.generic = values.generic;
  if (options.control.seeds.dns_target)
    options.proxy.backend_dns_name = options.control.seeds.dns_target->host;
  options.proxy.listen = listen_address.ToString();
  options.proxy.threads = values.threads > 0
                              ? values.threads
                              : std::min<int>(ResourceLimits::ForProcess().cpus, kMaxThreads);
  options.proxy.allowed_hosts = AllowedHosts(values.host_whitelist);
  options.proxy.drain_timeout = values.drain_timeout;
  options.audit_log_outputs = values.audit_log_outputs;
  options.log.level = ParseLogLevel(values.log_level).value_or(LogLevel::kInfo);
  options.log.format = values.log_format == "json" ? LogFormat::kJson : LogFormat::kText;
  return options;
}

}  // namespace synod::balancer
