#include "balancer/config/options.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <climits>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "balancer/config/route_options.h"
#include "balancer/config/stored_routes.h"
#include "balancer/policies/policy.h"
#include "balancer/proxy/flow_window.h"
#include "common/base/bytes.h"
#include "common/base/escaping.h"
#include "common/base/sha256.h"
#include "common/base/status_macros.h"
#include "common/config/reload.h"
#include "common/limits/resource_limits.h"
#include "common/log/log_outputs.h"
#include "common/tls/tls_context.h"

namespace synod::balancer {
namespace {

constexpr int kMaxThreads = 256;
constexpr int64_t kMinWorkerBufferBytes = 1 << 20;
constexpr int64_t kMaxAutomaticWorkerBufferBytes = 512 << 20;

// Raw flag values and their defaults.
struct FlagValues {
  std::string listen = "127.0.0.1:2379";
  std::string service_listen;
  std::string admin_listen = "127.0.0.1:2381";
  std::string admin_grpc_listen = "127.0.0.1:2382";
  bool console_controls = false;
  bool console_data = false;
  std::string console_data_clients;
  PoolFlagValues default_pool;
  PoolFlagValues etcd_pool;
  std::string pools;         // JSON.
  std::string routes;        // JSON.
  std::string tls_profiles;  // JSON.
  bool stored_routes = false;
  bool watch_config_file = false;
  std::string allowed_clients;
  std::string trusted_proxies;
  std::string accept_proxy_protocol;
  std::string host_whitelist = "*";
  int threads = 0;
  absl::Duration drain_timeout = absl::Seconds(10);
  bool socket_reuse_port = false;
  bool align_writes = true;
  std::string advertise_client_urls;
  absl::Duration retry_max_wait = absl::Seconds(15);
  absl::Duration max_connection_age;
  int64_t retry_max_request_bytes = 16 << 20;
  int64_t retry_memory_bytes = 256 << 20;
  int retry_budget = 10;
  std::optional<int64_t> buffer_memory_bytes;
  int64_t max_window_bytes = static_cast<int64_t>(ProxyOptions().max_window_bytes);
  int64_t max_header_bytes = static_cast<int64_t>(ProxyOptions().max_header_bytes);
  int64_t max_concurrent_streams = ProxyOptions().max_streams_per_client_connection;
  // Receives the flags that need no conversion.
  ProxyOptions proxy{.backend_ping_interval = absl::Seconds(1),
                     .backend_unresponsive_timeout = absl::Seconds(30),
                     .backend_stall_timeout = absl::Seconds(3)};
  std::string log_level = "info";
  std::string log_format = "text";
  std::string audit_log_outputs;
  std::string access_log_outputs;
  AccessLogOptions access_log;
  tracing::TracingFlags tracing;
  ServerTlsFlags client_tls{.prefix = ""};
  ServerTlsFlags admin_tls{.prefix = "admin-"};

  TlsPolicy tls_policy;
};

absl::Status CheckTls(const FlagValues& values) {
  for (const ServerTlsFlags* tls : {&values.client_tls, &values.admin_tls}) {
    const bool has_ca = !tls->files.trusted_ca.empty();
    RETURN_IF_ERROR(
        tls->Check(has_ca ? absl::StrCat("--", tls->prefix, "trusted-ca-file requires TLS") : ""));
  }
  return absl::OkStatus();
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
  flags.Add("retry-max-read-time", &values->proxy.crash_threshold,
            "A read that has run for this long when its node dies is not retried, because it may "
            "have caused the crash");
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
  options.align_writes = values.align_writes;
  options.max_connection_age = values.max_connection_age;
  options.replay_buffer_bytes = static_cast<size_t>(values.retry_max_request_bytes);
  options.retry_memory_bytes = static_cast<size_t>(values.retry_memory_bytes);
  options.retry_budget.max_tokens = values.retry_budget;
  return absl::OkStatus();
}

void AddLimitFlags(Flags& flags, FlagValues* values) {
  ProxyOptions& proxy = values->proxy;
  flags.BeginGroup("Limits");
  flags.Add("buffer-memory-bytes", AsSizeOrAuto{&values->buffer_memory_bytes},
            "Total memory for calls and their data in transit; auto is a quarter of the available "
            "memory, up to 512MiB per thread");
  flags.Add("max-window-bytes", AsSize{&values->max_window_bytes},
            "Size to which a stream's flow-control window may grow");
  flags.Add("max-concurrent-streams", &values->max_concurrent_streams,
            "Maximum number of calls on one client connection");
  flags.Add("max-header-bytes", AsSize{&values->max_header_bytes},
            "Maximum size of a call's headers or trailers");
  flags.Add("header-timeout", &proxy.header_timeout,
            "Time for a client to complete its handshake or the headers of a call");
  flags.Add("client-ping-interval", &proxy.client_ping_interval,
            "Silence after which a client must respond to a ping; 0 means never");
  flags.Add("max-reset-rate", &proxy.max_resets_per_second,
            "Maximum immediate cancellations and invalid frames per second on a client connection");
  flags.Add("max-ping-rate", &proxy.max_control_frames_per_second,
            "Maximum PING, SETTINGS and empty DATA frames per second on an idle client connection");

  flags.BeginGroup("Connections to backends");
  flags.Add("max-backend-connections", &proxy.max_connections_per_backend,
            "Maximum number of connections from one thread to one backend");
  flags.Add("backend-connect-timeout", &proxy.connect_timeout, "Time for connecting to a backend");
  flags.Add("backend-ping-interval", &proxy.backend_ping_interval,
            "Silence after which a connection is probed; 0 disables probes");
  flags.Add("backend-ping-timeout", &proxy.backend_ping_timeout,
            "Time for the response to a probe, after which the connection is replaced");
  flags.Add("backend-unresponsive-timeout", &proxy.backend_unresponsive_timeout,
            "Time that calls keep waiting for a generic backend that responds on no connection");
  flags.Add("backend-stall-timeout", &proxy.backend_stall_timeout,
            "Minimum time without any response on a connection after which its unary calls count "
            "as stalled; 0 means never");
}

// Requires `options.threads` to be set.
absl::Status ApplyLimitFlags(const FlagValues& values, ProxyOptions& options) {
  const int64_t min_buffer_bytes = kMinWorkerBufferBytes * options.threads;
  const int64_t buffer_bytes = values.buffer_memory_bytes.value_or(
      std::clamp(static_cast<int64_t>(ResourceLimits::ForProcess().memory_bytes / 4),
                 min_buffer_bytes, kMaxAutomaticWorkerBufferBytes * options.threads));
  const struct {
    const char* flag;
    int64_t value;
    int64_t min = 1;
    int64_t max = INT32_MAX;
  } ranges[] = {
      {"buffer-memory-bytes", buffer_bytes, min_buffer_bytes, int64_t{1} << 40},
      {"max-window-bytes", values.max_window_bytes, kInitialWindowBytes, 512 << 20},
      {"max-concurrent-streams", values.max_concurrent_streams},
      {"max-header-bytes", values.max_header_bytes, 1 << 10,
       128 << 10},  // nghttp2 accepts no more.
      {"max-reset-rate", options.max_resets_per_second},
      {"max-ping-rate", options.max_control_frames_per_second},
      {"max-backend-connections", options.max_connections_per_backend},
  };
  for (const auto& [flag, value, min, max] : ranges) {
    if (value >= min && value <= max) continue;
    return absl::InvalidArgumentError(absl::StrCat(
        "--", flag, ": ", value, " is out of range; must be between ", min, " and ", max));
  }
  for (const auto& [flag, timeout] :
       {std::pair("header-timeout", options.header_timeout),
        std::pair("backend-connect-timeout", options.connect_timeout),
        std::pair("backend-ping-timeout", options.backend_ping_timeout)}) {
    if (timeout == absl::ZeroDuration())
      return WithFlagName(flag, absl::InvalidArgumentError("must be positive"));
  }
  for (absl::Duration* time : {&options.client_ping_interval, &options.backend_ping_interval,
                               &options.backend_stall_timeout}) {
    if (*time == absl::ZeroDuration()) *time = absl::InfiniteDuration();
  }
  options.suspect_ping_timeout = options.backend_ping_timeout / 3;
  options.buffer_memory_bytes = static_cast<size_t>(buffer_bytes / options.threads);
  options.max_window_bytes = static_cast<size_t>(values.max_window_bytes);
  options.max_streams_per_client_connection = static_cast<uint32_t>(values.max_concurrent_streams);
  options.max_header_bytes = static_cast<size_t>(values.max_header_bytes);
  return absl::OkStatus();
}

void AddTlsFlags(Flags& flags, FlagValues* values) {
  flags.BeginGroup("TLS for clients");
  values->client_tls.AddTo(flags, "clients");
  flags.BeginGroup("TLS for administrators");
  values->admin_tls.AddTo(flags, "administrators");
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
  flags.Add("access-log-outputs=FILES", &values->access_log_outputs,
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

void AddEtcdFlags(Flags& flags, PoolFlagValues* values) {
  flags.BeginGroup("Switching from etcd");
  flags.Add("etcd-endpoints=LIST", &values->backends,
            "Pass calls through to this etcd until the standby at --backends takes over");
  flags.Add("etcd-trusted-ca-file=FILE", &values->backend_tls.trusted_ca,
            "PEM file with the CA that signs etcd's certificates; enables TLS to etcd");
  flags.Add("etcd-cert-file=FILE", &values->backend_tls.certificate,
            "PEM file with the client certificate to present to etcd");
  flags.Add("etcd-key-file=FILE", &values->backend_tls.key,
            "PEM file with the private key for --etcd-cert-file");
}

absl::Status ApplyEtcdFlags(const FlagValues& values, std::vector<PoolOptions>& pools) {
  if (values.etcd_pool.backends.empty()) return absl::OkStatus();
  if (values.default_pool.backends.empty() || values.default_pool.generic)
    return absl::InvalidArgumentError("--etcd-endpoints requires a Synod standby in --backends");
  ASSIGN_OR_RETURN(pools.emplace_back(), ParseEtcdPool(values.etcd_pool, values.tls_policy));
  return absl::OkStatus();
}

void AddFlags(Flags& flags, FlagValues* values) {
  AddExamples(flags);
  AddPoolFlags(flags, &values->default_pool);

  flags.BeginGroup("Several services");
  flags.AddStructured("pools", &values->pools,
                      "Map from names to additional pools of backends, whose keys are the flags "
                      "from --backends to --backend-tls-server-name");
  flags.AddStructured("routes", &values->routes,
                      "List that assigns services and methods to pools, with timeouts and retry or "
                      "hedging policies as in gRPC's service config");
  flags.Add("stored-routes", &values->stored_routes,
            "Take the pools and routes of your services from the Synod cluster, where 'synodctl lb "
            "apply' stores them");
  flags.AddStructured("tls-profiles", &values->tls_profiles,
                      "Map from names to the keys backend-trusted-ca-file, backend-cert-file and "
                      "backend-key-file, for pools that set tls-profile");
  flags.Add("service-listen=HOST:PORT", &values->service_listen,
            "Second address for clients, which reaches the generic pools but no Synod cluster");
  flags.Add("watch-config-file", &values->watch_config_file,
            "Reload --config-file whenever it changes, as on SIGHUP");
  AddEtcdFlags(flags, &values->etcd_pool);

  flags.BeginGroup("Clients");
  flags.Add("listen=HOST:PORT", &values->listen, "Address to serve clients on");
  flags.Add("allowed-clients=LIST", &values->allowed_clients,
            "Addresses and CIDR ranges that may make calls (empty means all); required if remote "
            "clients without a certificate would reach a backend with the balancer's certificate");
  flags.Add("advertise-client-urls=URLS", &values->advertise_client_urls,
            "Comma-separated URLs that replace the members' client URLs in the member list; by "
            "default, the URL that the client has used and the addresses of the other balancers");
  flags.Add("host-whitelist=LIST", &values->host_whitelist,
            "Comma-separated host names allowed in the Host header of plaintext HTTP requests; * "
            "allows all, but browsers need an IP address, localhost or a listed name");
  flags.Add("trusted-proxies=LIST", &values->trusted_proxies,
            "Comma-separated IP addresses or CIDR ranges of clients whose x-forwarded-for and "
            "x-forwarded-client-cert headers are passed on");
  flags.Add("accept-proxy-protocol=LIST", &values->accept_proxy_protocol,
            "Comma-separated IP addresses or CIDR ranges of TCP proxies, whose connections must "
            "start with a PROXY protocol header (version 1 or 2) that names the client");
  flags.Add("align-writes", &values->align_writes,
            "Acknowledge a write only after all shards have reached its revision; disable this "
            "only if no client compares revisions across shards");
  flags.Add("threads", &values->threads, "Number of proxy worker threads; 0 means one per core");
  flags.Add("max-connection-age", &values->max_connection_age,
            "Time after which a gRPC client is asked to open a new connection, which may reach "
            "another balancer; its running calls continue; 0s means never");
  flags.Add("drain-timeout", &values->drain_timeout,
            "Maximum time to wait for in-flight calls after SIGTERM");
  flags.Add("socket-reuse-port", &values->socket_reuse_port,
            "Share the listening ports with another balancer (SO_REUSEPORT), so that a replacement "
            "can start before this one stops");

  AddFailoverFlags(flags, values);
  AddLimitFlags(flags, values);

  flags.BeginGroup("Administration");
  flags.Add("admin-listen=HOST:PORT", &values->admin_listen,
            "Address for the web console, /metrics, /healthz, /readyz and /state");
  flags.Add("console-controls", &values->console_controls,
            "Enable changing the policy and the weights and draining backends in the web console, "
            "which needs a login only if the cluster has authentication");
  flags.Add("console-data", &values->console_data,
            "Enable the web console's read-only data page, where viewers log in as Synod users");
  flags.Add("console-data-clients=LIST", &values->console_data_clients,
            "Addresses and CIDR ranges that may use the data page (empty means all); required if "
            "--admin-listen is less protected than --listen");
  flags.Add("admin-grpc-listen=HOST:PORT", &values->admin_grpc_listen,
            "Address for the gRPC admin service (synod.balancer.v1.Admin)");

  flags.BeginGroup("Logging");
  flags.AddChoice("log-level", &values->log_level, {"debug", "info", "warn", "error"},
                  "Minimum log level; debug is currently equivalent to info");
  flags.AddChoice("log-format", &values->log_format, {"text", "json"}, "Format of log lines");
  flags.Add("audit-log-outputs=FILES", &values->audit_log_outputs, kAuditLogOutputsHelp);
  AddAccessLogFlags(flags, values);
  values->tracing.AddTo(flags);
  AddTlsFlags(flags, values);
}

bool IsLoopbackListener(const HostPort& address) {
  return address.host == "localhost" ||
         AddressRanges::Parse("127.0.0.0/8,::1")->Contains(address.host);
}

// Returns what the admin port needs in order to be as protected as the client port, if anything.
absl::string_view FindMissingAdminProtection(const Options& options, const HostPort& listen) {
  if (IsLoopbackListener(listen) && !IsLoopbackListener(options.admin_listen))
    return "a loopback address in --admin-listen";
  if (options.allowed_clients && !IsLoopbackListener(options.admin_listen) &&
      options.admin_tls.trusted_ca.empty()) {
    return "--admin-trusted-ca-file";
  }
  for (const auto& [setting, flag] :
       {std::pair(&TlsFiles::certificate, "--admin-cert-file"),
        std::pair(&TlsFiles::trusted_ca, "--admin-trusted-ca-file"),
        std::pair(&TlsFiles::crl, "--admin-crl-file"),
        std::pair(&TlsFiles::allowed_common_names, "--admin-cert-allowed-cn"),
        std::pair(&TlsFiles::allowed_hostnames, "--admin-cert-allowed-hostname")}) {
    if (!(options.client_tls.*setting).empty() && (options.admin_tls.*setting).empty()) return flag;
  }
  return "";
}

// A backend that requires a certificate admits everyone whose calls the balancer forwards with its
// own. Returns an error if that includes anonymous clients on other machines, and the operator has
// not listed them. `service_listen` is ignored unless that port is enabled.
absl::Status CheckCertificateIsNotLent(const Options& options, const HostPort& listen,
                                       const HostPort& service_listen) {
  if (options.allowed_clients || !options.client_tls.trusted_ca.empty()) return absl::OkStatus();
  const bool has_remote_service_port =
      !options.proxy.service_listen.empty() && !IsLoopbackListener(service_listen);
  for (const PoolOptions& pool : options.pools) {
    const std::string& name = pool.control.pool;
    const bool is_etcd = name == kEtcdPool;  // It takes the place of the default pool.
    const bool is_routed = options.routes.pools().contains(is_etcd ? kDefaultPool : name);
    if (pool.tls.certificate.empty() || !is_routed) continue;
    const bool is_service = pool.control.generic && !is_etcd;
    if (IsLoopbackListener(listen) && !(is_service && has_remote_service_port)) continue;
    const absl::Status error = absl::InvalidArgumentError(absl::StrCat(
        is_etcd ? "--etcd-cert-file" : "--backend-cert-file",
        " would be lent to every client that can reach ",
        IsLoopbackListener(listen) ? "--service-listen" : "--listen",
        "; require client certificates with --trusted-ca-file, or list the trusted addresses in "
        "--allowed-clients"));
    return is_etcd ? error : WithPoolName(name, error);
  }
  return absl::OkStatus();
}

absl::Status ApplyConsoleDataFlags(const FlagValues& values, const HostPort& listen,
                                   Options& options) {
  if (!values.console_data) return absl::OkStatus();
  if (FindDataPool(options.routes, options.pools) == nullptr)
    return absl::InvalidArgumentError("--console-data requires a route to a Synod cluster");
  options.console_data = {.enabled = true, .hosts = options.proxy.allowed_hosts};
  if (!values.console_data_clients.empty()) {
    absl::Status status;
    AssignOrRecordError("console-data-clients", AddressRanges::Parse(values.console_data_clients),
                        options.console_data.clients.emplace(), status);
    return status;
  }
  const absl::string_view missing = FindMissingAdminProtection(options, listen);
  if (missing.empty()) return absl::OkStatus();
  return absl::InvalidArgumentError(
      absl::StrCat("--console-data would bypass the protection of the client port; set ", missing,
                   ", or list the trusted addresses in --console-data-clients"));
}

// Calls to Synod's API keep the balancer's own routes, so that stored ones can neither divert a
// login nor block their own rollback. `stored` is null until the balancer has read any.
absl::Status ApplyStoredRoutes(const FlagValues& values, const StoredRoutesFile* stored,
                               Options& options) {
  std::vector<PoolOptions> clusters;
  std::vector<PoolOptions> services;
  for (const PoolOptions& pool : options.pools) {
    if (pool.is_stored || !pool.control.generic)
      (pool.is_stored ? services : clusters).push_back(pool);
  }
  if (clusters.empty())
    return absl::InvalidArgumentError(
        "--stored-routes requires a Synod cluster in --backends or --pools");

  if (stored != nullptr &&
      !(services.empty() && (stored->routes.empty() || stored->routes == "[]"))) {
    ASSIGN_OR_RETURN(options.routes, ParseRoutes(stored->routes, services, options.warnings));
  }
  if (const std::optional<std::string> service = options.routes.FindClusterService()) {
    return absl::InvalidArgumentError(
        absl::StrCat("routes: ", *service,
                     " belongs to Synod's API, whose routes cannot be stored; put them in each "
                     "balancer's own configuration"));
  }
  options.routes.is_pending = stored == nullptr;
  // Without the flag, the balancer only validates the file, and its own routes do not matter.
  if (!values.stored_routes) return absl::OkStatus();

  absl::StatusOr<RouteTable> own = ParseRoutes(values.routes, clusters, options.warnings);
  if (!own.ok()) {
    return absl::InvalidArgumentError(absl::StrCat(
        own.status().message(),
        "; with --stored-routes, the balancer's own routes lead only to Synod clusters"));
  }
  options.routes.ReserveClusterApi(*std::move(own));
  return absl::OkStatus();
}

absl::Status ApplyRoutingFlags(const FlagValues& values, const StoredRoutesFile* stored,
                               Options& options) {
  ASSIGN_OR_RETURN(options.pools,
                   ParsePools(values.default_pool, values.pools, values.tls_policy,
                              {values.tls_profiles, stored != nullptr ? stored->pools : ""}));
  options.uses_stored_routes = values.stored_routes;
  if (values.stored_routes || stored != nullptr) {
    RETURN_IF_ERROR(ApplyStoredRoutes(values, stored, options));
  } else {
    ASSIGN_OR_RETURN(options.routes, ParseRoutes(values.routes, options.pools, options.warnings));
  }

  if (options.routes.needs_certificates() && values.client_tls.files.trusted_ca.empty()) {
    return absl::InvalidArgumentError(
        "routes: allow names callers, but the balancer verifies no client certificates; set "
        "--cert-file, --key-file and --trusted-ca-file");
  }
  return absl::OkStatus();
}

// Leaves out what may differ on purpose, such as zones, paths and the seeds of a cluster.
uint64_t DigestRouting(const FlagValues& values, const std::vector<PoolOptions>& pools) {
  Sha256 hash;
  hash.Add(values.routes);
  for (const PoolOptions& pool : pools) {
    const ControlOptions& control = pool.control;
    hash.Add(absl::StrJoin(
        {control.pool, control.settings.policy, FormatWeights(control.settings.weights),
         control.settings.hash_metadata_key, std::string(control.is_exclusive ? "exclusive" : ""),
         control.generic ? control.seeds.Source() + absl::StrJoin(control.seeds.addresses, ",")
                         : ""},
        "\n"));
  }
  return ReadBigEndian<uint64_t>(hash.Finish());
}

std::string NameBalancer(const HostPort& listen) {
  std::array<char, HOST_NAME_MAX + 1> host{};
  gethostname(host.data(), HOST_NAME_MAX);
  const std::string name = EscapeForDisplay(host.data());
  if (IsWildcardAddress(listen.host)) return absl::StrCat(name, ":", listen.port);
  return absl::StrCat(name, "/", EscapeForDisplay(listen.ToString()));
}

absl::StatusOr<Options> OptionsFromFlags(const FlagValues& values,
                                         const StoredRoutesFile* stored = nullptr) {
  Options options;
  absl::Status status;
  options.proxy = values.proxy;
  RETURN_IF_ERROR(ApplyRoutingFlags(values, stored, options));
  options.routing_digest = DigestRouting(values, options.pools);
  RETURN_IF_ERROR(ApplyEtcdFlags(values, options.pools));
  HostPort listen_address;
  AssignOrRecordError("listen", ParseHostPort(values.listen), listen_address, status);
  AssignOrRecordError("admin-listen", ParseHostPort(values.admin_listen), options.admin_listen,
                      status);
  AssignOrRecordError("admin-grpc-listen", ParseHostPort(values.admin_grpc_listen),
                      options.admin_grpc_listen, status);
  AssignOrRecordError("trusted-proxies", AddressRanges::Parse(values.trusted_proxies),
                      options.proxy.trusted_proxies, status);
  AssignOrRecordError("accept-proxy-protocol", AddressRanges::Parse(values.accept_proxy_protocol),
                      options.proxy.proxy_protocol_senders, status);
  if (!values.allowed_clients.empty()) {
    AssignOrRecordError("allowed-clients", AddressRanges::Parse(values.allowed_clients),
                        options.allowed_clients.emplace(), status);
  }
  HostPort service_address;
  if (!values.service_listen.empty()) {
    AssignOrRecordError("service-listen", ParseHostPort(values.service_listen), service_address,
                        status);
    options.proxy.service_listen = service_address.ToString();
  }
  if (!status.ok()) return status;
  RETURN_IF_ERROR(CheckNoAddressConflicts({{"listen", listen_address},
                                           {"service-listen", service_address},
                                           {"admin-listen", options.admin_listen},
                                           {"admin-grpc-listen", options.admin_grpc_listen}}));

  if (values.threads < 0 || values.threads > kMaxThreads) {
    return absl::InvalidArgumentError(absl::StrCat(
        "--threads: ", values.threads, " is out of range; must be between 0 and ", kMaxThreads));
  }
  RETURN_IF_ERROR(CheckTls(values));
  RETURN_IF_ERROR(ApplyFailoverFlags(values, options.proxy));
  RETURN_IF_ERROR(ApplyAccessLogFlags(values, options));
  options.client_tls = values.client_tls.files;
  options.admin_tls = values.admin_tls.files;
  for (TlsFiles* files : {&options.client_tls, &options.admin_tls}) {
    files->policy = values.tls_policy;
    RETURN_IF_ERROR(TlsContext::Check(*files));
  }
  RETURN_IF_ERROR(CheckCertificateIsNotLent(options, listen_address, service_address));
  options.console_controls = values.console_controls;
  options.name = NameBalancer(listen_address);
  options.proxy.listen = listen_address.ToString();
  if (options.proxy.advertised_urls.empty() && listen_address.port != 0) {
    options.proxy.announced_url =
        Url{options.client_tls.empty() ? "http" : "https", listen_address}.ToString();
  }
  options.proxy.threads = values.threads > 0
                              ? values.threads
                              : std::min<int>(ResourceLimits::ForProcess().cpus, kMaxThreads);
  RETURN_IF_ERROR(ApplyLimitFlags(values, options.proxy));
  options.proxy.allowed_hosts = AllowedHosts(values.host_whitelist);
  RETURN_IF_ERROR(ApplyConsoleDataFlags(values, listen_address, options));
  options.proxy.drain_timeout = values.drain_timeout;
  options.audit_log_outputs = values.audit_log_outputs;
  options.log.level = ParseLogLevel(values.log_level).value_or(LogLevel::kInfo);
  options.log.format = values.log_format == "json" ? LogFormat::kJson : LogFormat::kText;
  return options;
}

std::vector<std::string> FindWarnings(const Options& options) {
  std::set<std::string> used_pools = options.routes.pools();
  used_pools.insert(kEtcdPool);
  for (const PoolOptions& pool : options.pools) {
    if (pool.control.seeds.registry) used_pools.insert(pool.control.seeds.registry->pool);
  }
  std::vector<std::string> warnings = options.warnings;
  for (const PoolOptions& pool : options.pools) {
    const ControlOptions& control = pool.control;
    const auto warn = [&](const std::string& text) {
      warnings.emplace_back(WithPoolName(control.pool, absl::InvalidArgumentError(text)).message());
    };
    const std::string& policy = control.settings.policy;
    // Weights 0 and 1 have the same effect under every policy.
    const auto is_heavy = [](const auto& weight) { return weight.second > 1; };
    if (std::ranges::any_of(control.settings.weights, is_heavy) && !NeedsOfPolicy(policy).weights) {
      warn(absl::StrCat(
          "--weights has no effect under the ", policy,
          " policy, except for weight 0; only weighted and least_request use weights"));
    }
    const bool may_be_used = options.routes.is_pending && !control.seeds.registry;
    if (!used_pools.contains(control.pool) && !may_be_used)
      warn("no route sends calls to this pool");
  }
  for (const auto& [key, overridden] : options.snapshot.overridden_keys)
    warnings.push_back(absl::StrCat(overridden.source, " overrides the key \"", key, "\""));
  return warnings;
}

absl::StatusOr<Options> WithStoredRoutes(FlagValues values, const std::string& text) {
  ASSIGN_OR_RETURN(const StoredRoutesFile stored, ParseStoredRoutesFile(text));
  values.console_data &=
      values.stored_routes;  // Otherwise, the result has no route to the cluster.
  ASSIGN_OR_RETURN(Options options, OptionsFromFlags(values, &stored));
  options.warnings = FindWarnings(options);
  return options;
}

// A reload applies the pools and the routes. Any other key, including a new one, requires a
// restart.
absl::Status CheckOnlyPoolsChange(const ConfigSnapshot& running, const ConfigSnapshot& next) {
  const bool keeps_etcd_pool =
      !running.values.at("etcd-endpoints").empty() && !next.values.at("etcd-endpoints").empty();
  return CheckReload(running, next, [keeps_etcd_pool](const std::string& key) {
    return key == "pools" || key == "routes" || key == "tls-profiles" || IsPoolFlag(key) ||
           (keeps_etcd_pool && key.starts_with("etcd-"));
  });
}

}  // namespace

absl::StatusOr<Options> ParseOptions(int argc, const char* const* argv,
                                     const ConfigSnapshot* running) {
  FlagValues values;
  Flags flags("synod-balancer", "SYNOD_BALANCER",
              "Load-balances individual calls to a Synod cluster or any other gRPC service.");
  AddFlags(flags, &values);
  ASSIGN_OR_RETURN(const FlagsOutcome action, flags.Parse(argc, argv, ProcessEnvironment()));
  if (running != nullptr) RETURN_IF_ERROR(CheckOnlyPoolsChange(*running, flags.snapshot()));
  ASSIGN_OR_RETURN(Options options,
                   action == FlagsOutcome::kExit ? Options() : OptionsFromFlags(values));
  options.action = action;
  for (const auto& [name, setting] : flags.settings()) {
    if (values.default_pool.backends.empty() && !setting.value.empty() && IsPoolFlag(name)) {
      return absl::InvalidArgumentError(
          setting.source +
          " applies only to the pool of --backends, which is not set; set it in each pool instead");
    }
  }
  if (values.watch_config_file && action != FlagsOutcome::kExit) {
    const Flags::Setting* const file = flags.Find("config-file");
    if (file == nullptr || file->value.empty())
      return absl::InvalidArgumentError("--watch-config-file requires --config-file");
    options.watched_file = file->value;
  }
  if (action != FlagsOutcome::kExit) {
    const tracing::Attributes resource = {{tracing::kServiceNameKey, "synod-balancer"},
                                          {tracing::kInstanceIdKey, options.name}};
    ASSIGN_OR_RETURN(options.tracing,
                     values.tracing.Parse(ProcessEnvironment(), resource, options.warnings));
  }
  options.with_stored_routes = [values](const std::string& text) {
    return WithStoredRoutes(values, text);
  };
  options.snapshot = flags.snapshot();
  options.warnings = FindWarnings(options);
  return options;
}

}  // namespace synod::balancer
