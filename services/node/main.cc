// The synod-node program, which runs one member of a cluster and serves the etcd v3 gRPC API.

#include <algorithm>
#include <cstdio>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/time/clock.h"
#include "common/base/clock.h"
#include "common/base/io_error.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/base/steady_wait.h"
#include "common/base/version.h"
#include "common/grpc/library_logging.h"
#include "common/http/server/endpoints.h"
#include "common/http/server/server.h"
#include "common/limits/resource_limits.h"
#include "common/log/log_outputs.h"
#include "common/log/logger.h"
#include "common/metrics/metrics_endpoint.h"
#include "common/process/deadlock_detection.h"
#include "common/process/private_files.h"
#include "common/process/service_manager.h"
#include "common/process/stop_signals.h"
#include "common/thread/thread.h"
#include "common/tls/certificates.h"
#include "services/api/client_server.h"
#include "services/node/auto_tls.h"
#include "services/node/bootstrap.h"
#include "services/node/config/options.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/data_dir.h"
#include "services/node/etcd_data_dir.h"
#include "services/node/etcdutl_restore.h"
#include "services/node/http_endpoints.h"
#include "services/node/member_certificates.h"
#include "services/node/nested_data_dir.h"
#include "services/node/node.h"
#include "services/node/peer_endpoint.h"
#include "services/node/reloader.h"
#include "services/node/restarter.h"
#include "services/replication/peers/peer_calls.h"
#include "services/sharding/calls/attachment.h"

namespace synod::node {
namespace {

// Time allowed for in-flight RPCs to finish after a shutdown request.
constexpr absl::Duration kShutdownGracePeriod = absl::Seconds(3);

// Additional time for sending error responses to the RPCs that did not finish.
constexpr absl::Duration kErrorResponseGracePeriod = absl::Milliseconds(500);

// Time allowed for a whole shutdown, in addition to one election timeout for the leadership
// transfer. With default flags, the total stays below the 10 s after which Docker sends SIGKILL.
constexpr absl::Duration kExitTimeout = absl::Seconds(8);

int Fail(absl::string_view reason) {
  // Each line is another error, unless it is indented.
  const std::string line = absl::StrCat(
      "synod-node: ", absl::StrReplaceAll(reason, {{"\n ", "\n "}, {"\n", "\nsynod-node: "}}),
      "\n");
  std::fwrite(line.data(), 1, line.size(), stderr);
  return 1;
}

std::vector<TlsFlagGroup> TlsFlagGroupsOf(const NodeOptions& options) {
  std::vector<TlsFlagGroup> groups = {{"", options.client_tls}, {"peer-", options.peer_tls}};
  if (const TlsFiles& files = options.peer_client_tls;
      files.certificate != options.peer_tls.certificate) {
    groups.push_back({"peer-client-", {files.certificate, files.key, /*trusted_ca=*/""}});
  }
  const TlsFiles& shard = options.shard_tls;
  if (shard.certificate != options.client_tls.certificate)
    groups.push_back({"client-", {shard.certificate, shard.key, /*trusted_ca=*/""}});
  if (shard.trusted_ca != options.client_tls.trusted_ca)
    groups.push_back({"shard-", {/*certificate=*/"", /*key=*/"", shard.trusted_ca}});
  return groups;
}

// Returns whether the peer port is open to anyone although the operator relies on certificates
// elsewhere. That needs an explicit http peer URL or --peer-auto-tls, as during a migration to TLS.
bool HasUnexpectedlyOpenPeerPort(const NodeOptions& options) {
  if (AllUseTls(options.listen.peer) && !options.peer_tls.trusted_ca.empty()) return false;
  return !options.peer_tls.empty() || !options.client_tls.trusted_ca.empty() ||
         options.auto_join.allow_others;
}

std::vector<std::string> ConfigWarnings(const NodeOptions& options) {
  std::vector<std::string> warnings;
  if (HasUnexpectedlyOpenPeerPort(options)) {
    warnings.emplace_back(
        "the peer port accepts connections without a certificate; use only https URLs in "
        "--listen-peer-urls and set --peer-trusted-ca-file");
  }
  warnings.insert(warnings.end(), options.warnings.begin(), options.warnings.end());
  return warnings;
}

int CheckConfig(const NodeOptions& options) {
  const SystemClock clock;
  const auto tokens =
      api::TokenProvider::Create(options.auth_token, absl::Seconds(options.auth_token_ttl), &clock);
  if (!tokens.ok()) return Fail(tokens.status().message());
  std::vector<std::string> warnings = ConfigWarnings(options);
  std::vector<TlsFlagGroup> groups = TlsFlagGroupsOf(options);
  for (TlsFlagGroup& group : groups) group.files = SuppliedTlsFiles(group.files, options);
  const absl::Status status = CheckExpiries(groups, clock.Wall(), warnings);
  for (const std::string& warning : warnings) {
    std::fprintf(stderr, "synod-node: warning: %s\n", warning.c_str());
  }
  if (!status.ok()) return Fail(status.message());
  std::puts("synod-node: the configuration is valid");
  return 0;
}

Node::Callbacks MakeNodeCallbacks(StopSignals* signals, CertificateMonitor* certificates,
                                  const Reloader* reloader, const Restarter* restarter) {
  // It is not safe to keep running, or to clean up, after an error such as a failed disk sync.
  const auto fatal = [restarter](absl::string_view operation, const absl::Status& reason) {
    restarter->RestartOrExit(
        WithMessage(reason, absl::StrCat("stopped: ", operation, " failed: ", reason.message())));
  };
  return {.fatal = fatal,
          .on_removed = [signals] { signals->RequestStop(); },
          .stop_requested = [signals] { return signals->stop_requested(); },
          .certificates = [certificates] { return certificates->expiries(); },
          .on_tls_loaded = std::bind_front(&CertificateMonitor::Track, certificates),
          .reload_rejection = [reloader] { return reloader->rejection(); }};
}

// Shuts down gracefully. If this node is the leader, it first transfers leadership. RPCs that are
// still pending after the grace period are failed explicitly, so that clients get an etcd error
// rather than a generic gRPC error.
void StopServing(api::ClientServer& client_server, Node& node) {
  node.WaitUntilDispensable();
  node.Resign();
  Event done;
  std::thread watchdog = TryStartThread("shutdown", [&] {
    if (!done.WaitWithTimeout(kShutdownGracePeriod)) node.RejectClients();
  });
  if (!watchdog.joinable()) node.RejectClients();  // The stop must not wait for a free thread.
  client_server.Shutdown(kShutdownGracePeriod + kErrorResponseGracePeriod);
  done.Notify();
  if (watchdog.joinable()) watchdog.join();
}

// Fills in the options that can be derived from the flags alone. The caller sets the rest.
api::ClientServerOptions MakeClientServerOptions(const NodeOptions& options) {
  api::ClientServerOptions client_options;
  client_options.cert_common_name_auth = options.client_cert_auth;
  client_options.trusted_proxies = *AddressRanges::Parse(options.trusted_proxies);
  client_options.trusted_balancer_names = SplitList(options.trusted_balancer_names);
  client_options.password_cost = options.bcrypt_cost;
  client_options.password_threads = std::max(1, ResourceLimits::ForProcess().cpus / 2);
  client_options.allowed_hosts = AllowedHosts(options.host_whitelist);
  client_options.allowed_origins = AllowedOrigins(options.cors);
  client_options.listen = UrlStrings(options.listen.client);
  client_options.enable_gateway = options.enable_gateway;
  client_options.memory = options.buffer_memory();
  client_options.max_concurrent_streams = static_cast<uint32_t>(options.max_concurrent_streams);
  client_options.max_read_duration = options.max_read_duration;
  client_options.protocol = options.protocol;
  client_options.ping_interval = options.keepalive_interval;
  client_options.ping_timeout = options.keepalive_timeout;
  client_options.max_request_bytes = options.max_request_bytes;
  client_options.slow_request_threshold = options.slow_request_threshold;
  client_options.max_txn_ops = options.max_txn_ops;
  client_options.max_compared_keys = options.max_compared_keys;
  client_options.watch_progress_interval = options.watch_progress_notify_interval;
  // As in etcd: 5 s for disk and network latency, plus two election timeouts.
  client_options.request_timeout = absl::Seconds(5) + 2 * options.election_timeout;
  // As in etcd, the minimum lease TTL is long enough for a lease to survive an election.
  client_options.min_lease_ttl_seconds =
      absl::ToInt64Seconds(absl::Ceil(1.5 * options.election_timeout, absl::Seconds(1)));
  client_options.quorum_contact_timeout = 3 * options.election_timeout;
  client_options.leaderless_timeout = options.election_timeout;
  client_options.stall_timeout = client_options.quorum_contact_timeout;
  client_options.serving_threads = ResourceLimits::ForProcess().cpus;
  return client_options;
}

// The objects that exist for the whole run of the program.
struct Process {
  const NodeOptions& options;
  StopSignals& signals;
  const Clock& clock;
  Logger& log;
  CertificateMonitor& certificates;
  Reloader& reloader;
  const Restarter& restarter;
  std::shared_ptr<TlsContext> client_tls = {};
};

std::shared_ptr<HttpEndpoints> MakeEndpoints(const Process& process,
                                             std::map<std::string, HttpHandler> handlers) {
  return std::make_shared<HttpEndpoints>(
      WithCertificateEndpoints(std::move(handlers), &process.certificates),
      "This port serves the etcd v3 gRPC API. Use etcdctl or an etcd client.",
      process.options.buffer_memory().Grow(HttpEndpoints::kDefaultMaxPendingRequests));
}

// Returns null if there are no --listen-metrics-urls. The server has its own handler threads, so
// that client traffic cannot delay health checks.
absl::StatusOr<std::unique_ptr<HttpServer>> StartMetricsServer(
    const Process& process, std::map<std::string, HttpHandler> handlers) {
  if (process.options.listen.metrics.empty()) return nullptr;
  HttpServerOptions server_options{.program = "synod-node",
                                   .tls = process.client_tls,
                                   .endpoints = MakeEndpoints(process, std::move(handlers)),
                                   .logger = &process.log};
  server_options.listen = UrlStrings(process.options.listen.metrics);
  return HttpServer::Start(std::move(server_options), &process.clock);
}

// With --initial-cluster-state=auto, starting a node can take arbitrarily long. In the meantime,
// the process reports that it is alive, so that its supervisor does not restart it.
absl::StatusOr<std::unique_ptr<Node>> StartNode(const Process& process) {
  absl::StatusOr<std::unique_ptr<HttpServer>> startup_server = nullptr;
  if (process.options.auto_join.enabled) {
    startup_server = StartMetricsServer(process, StartupEndpoints());
    if (!startup_server.ok()) return startup_server.status();
  }
  return Node::Start(process.options, &process.log, &process.clock,
                     MakeNodeCallbacks(&process.signals, &process.certificates, &process.reloader,
                                       &process.restarter));
}

// Records --instance-id once the node has proved to be a current member. If the member was
// already removed, the ID is not recorded, so the node joins again. Returns whether the ID was
// recorded.
bool RecordInstanceIdIfReady(const Process& process, const Node& node) {
  if (!IsActiveMember(node) || node.membership().removed()) return false;
  const absl::Status status = datadir::WriteInstanceId(
      storage::Env::Posix(), process.options.data_dir, process.options.auto_join.instance_id);
  if (!status.ok()) process.log.Warn("cannot record --instance-id").With("error", status.message());
  return status.ok();
}

// Tells the service manager when the member serves clients, so that a rolling restart waits for it.
// A member without a cluster to catch up with is reported as started too, because an operator may
// start the other members only afterward.
class StartupReporter {
 public:
  static constexpr absl::Duration kPollInterval = absl::Milliseconds(10);

  explicit StartupReporter(const Process& process)
      : process_(process), last_leader_time_(process.clock.Monotonic()) {}

  // Returns true once the member serves clients, after which it must not be called again.
  bool Poll(const cluster::NodeStatus& status, bool is_serving) {
    constexpr int kMaxLeaderlessElectionTimeouts = 5;
    if (is_serving) {
      process_.log.Info("ready to serve client requests");  // Tools for etcd wait for this line.
      NotifyServiceManager(ServiceState::kReady, "serving", process_.log);
      return true;
    }
    const MonotonicTime now = process_.clock.Monotonic();
    if (status.leader) last_leader_time_ = now;
    const bool needs_other_members =
        (!status.cluster_uuid && status.members.size() > 1) ||
        now - last_leader_time_ >
            kMaxLeaderlessElectionTimeouts * process_.options.election_timeout;
    if (needs_other_members && !has_reported_waiting_) {
      has_reported_waiting_ = true;
      NotifyServiceManager(ServiceState::kReady, "waiting for a quorum", process_.log);
    }
    return false;
  }

 private:
  const Process& process_;
  MonotonicTime last_leader_time_;
  bool has_reported_waiting_ = false;
};

void PollCertificates(const Process& process) {
  const absl::Status status = RefreshSelfSignedCertificates(process.options, process.clock.Wall());
  if (!status.ok()) {
    process.log.Warn("cannot renew a self-signed certificate").With("error", status.message());
  }
  process.certificates.Poll();
}

// Waits for a stop request. Meanwhile, reports the end of the startup, polls the certificates and
// handles SIGHUP.
void WaitForStopRequest(const Process& process, const Node& node, const api::ClientServer& server) {
  bool must_record_instance_id = !process.options.auto_join.instance_id.empty();
  StartupReporter startup(process);
  bool has_started = false;
  MonotonicTime next_certificate_poll = process.clock.Monotonic();
  while (true) {
    if (!has_started) has_started = startup.Poll(node.backend().Status(), server.ready());
    if (has_started && must_record_instance_id) {
      must_record_instance_id = !RecordInstanceIdIfReady(process, node);
    }
    const StopSignals::Request request = process.signals.Wait(
        has_started ? CertificateMonitor::kPollInterval : StartupReporter::kPollInterval);
    if (request == StopSignals::Request::kStop) return;
    if (const MonotonicTime now = process.clock.Monotonic(); now >= next_certificate_poll) {
      next_certificate_poll = now + CertificateMonitor::kPollInterval;
      PollCertificates(process);
    }
    if (request == StopSignals::Request::kReload) process.reloader.Reload();
  }
}

// Serves clients until a stop is requested.
absl::Status Serve(const Process& process, Node& node) {
  const NodeOptions& options = process.options;
  ASSIGN_OR_RETURN(auto tokens, api::TokenProvider::Create(options.auth_token,
                                                           absl::Seconds(options.auth_token_ttl),
                                                           &node.cluster_clock()));
  api::ClientServerOptions client_options = MakeClientServerOptions(options);
  client_options.tokens = std::move(tokens);
  client_options.cluster_clock = &node.cluster_clock();
  client_options.http_endpoints = MakeEndpoints(process, NodeEndpoints(&node));
  client_options.tls = process.client_tls;
  ASSIGN_OR_RETURN(client_options.revoked_certificates,
                   RevocationList::Load(options.client_tls.crl));
  client_options.observer = node.call_observer();
  client_options.conditions = [&node] { return node.health().conditions(); };
  client_options.elections = [&node] { return node.elections().Report(); };
  client_options.removed_members = [&node] { return node.RemovedMembers(); };
  client_options.is_named_by_leader = [&node] { return node.health().is_named_by_leader(); };
  client_options.append_size_history =
      std::bind_front(&HealthMonitor::AppendSizeHistory, &node.health());
  client_options.backups = {options.data_dir, node.disk_budget().backup_reserve_bytes()};
  client_options.logger = &process.log;
  ASSIGN_OR_RETURN(client_options.tracer,
                   tracing::Tracer::Start(options.tracing, &process.clock, &process.log));
  client_options.fetch_slot_times =
      std::bind_front(&PeerEndpoint::FetchSlotTimes, &node.peer_endpoint());
  client_options.load_sketch = node.peer_endpoint().load_sketch();
  client_options.fetch_load = [&node](NodeId member, const auto&... arguments) {
    peers::FetchLoad({node.peer_endpoint().transport(), member}, arguments...);
  };
  ASSIGN_OR_RETURN(auto client_server,
                   api::ClientServer::Start(std::move(client_options), &node.backend(),
                                            sharding::NewShardedCalls));
  ASSIGN_OR_RETURN(auto metrics_server, StartMetricsServer(process, NodeEndpoints(&node)));

  process.log.Info("serving").With("name", options.name);
  WaitForStopRequest(process, node, *client_server);
  process.log.Info("stopping");
  NotifyServiceManager(ServiceState::kStopping, "stopping", process.log);
  StopServing(*client_server, node);
  return absl::OkStatus();
}

// With --initial-cluster-state=auto, also moves the data of a removed member aside.
absl::Status StopNode(const Process& process, std::unique_ptr<Node> node) {
  if (!process.options.auto_join.enabled || !node->membership().removed()) return absl::OkStatus();
  const cluster::NodeStatus status = node->backend().Status();
  const cluster::FormerMember member{status.cluster, status.cluster_uuid, status.self,
                                     node->membership().members().version()};
  node.reset();
  ASSIGN_OR_RETURN(const auto tls,
                   LoadPeerClientTls(process.options, &process.log, &process.clock));
  const AutoBootstrapDeps deps{tls, [] { return false; }, &process.log, &process.clock};
  return RetireIfRemoved(process.options, deps, member, status.members).status();
}

// For `check_reload`, see Reloader.
absl::Status Run(const NodeOptions& options, std::function<absl::Status()> check_reload,
                 StopSignals& signals, const Restarter& restarter) {
  signals.SetGracePeriod(absl::ZeroDuration());
  if (restarter.is_restart()) absl::SleepFor(Restarter::kDelay);
  const bool must_import = HoldsEtcdutlRestore(options);
  if (auto status = CheckNotEtcdDataDir(options); !status.ok() && !must_import) return status;
  RETURN_IF_ERROR(CheckNotNestedDataDir(options.data_dir));
  // Precedes every write to the data directory, so that the release that wrote it can still use it.
  RETURN_IF_ERROR(datadir::CheckLogFormat(options.data_dir, options.wal_dir));
  // Check before the data directory is created, so that a port conflict leaves no files behind.
  RETURN_IF_ERROR(CheckCanListenOnAll(options.listen));
  ExcludeMemoryFromCoreDumps();
  SetPrivateUmask();

  SystemClock clock;
  ASSIGN_OR_RETURN(auto log_sink, OpenLogOutputs("--log-outputs", options.log_outputs));
  ASSIGN_OR_RETURN(auto audit_sink, OpenAuditLogOutputs(options.audit_log_outputs));
  Logger log(options.log, &clock, std::move(log_sink), std::move(audit_sink));
  log.Info("starting")
      .With("name", options.name)
      .With("data_dir", options.data_dir)
      .With("release", BuildRelease())
      .With("commit", BuildCommit());
  for (const std::string& warning : ConfigWarnings(options)) log.Warn(warning);
  if (must_import) RETURN_IF_ERROR(ImportEtcdutlRestore(options, log));
  RETURN_IF_ERROR(RefreshSelfSignedCertificates(options, clock.Wall()));
  CertificateMonitor certificates(TlsFlagGroupsOf(options), &clock, &log);
  Reloader reloader(std::move(check_reload), &log, &clock);
  Process process{options, signals, clock, log, certificates, reloader, restarter};
  if (!options.client_tls.empty()) {
    auto tls = TlsContext::Load(TlsContext::Side::kServer, options.client_tls, &clock, &log);
    if (!tls.ok()) return tls.status();
    process.client_tls = *std::move(tls);
    certificates.Track(options.client_tls, process.client_tls);
  }
  signals.SetGracePeriod(options.quorum_stop_timeout + options.election_timeout + kExitTimeout);
  auto node = StartNode(process);
  if (absl::IsCancelled(node.status())) {
    log.Info("stopped").With("reason", node.status().message());
    return absl::OkStatus();
  }
  if (!node.ok()) return node.status();
  RETURN_IF_ERROR(Serve(process, **node));

  RETURN_IF_ERROR(StopNode(process, *std::move(node)));
  log.Info("stopped");
  return absl::OkStatus();
}

int Main(int argc, char** argv) {
  StopSignals& signals = StopSignals::Install("synod-node");
  const auto parsed = ParseNodeOptions(argc, argv, ProcessEnvironment());
  if (!parsed.ok()) return Fail(parsed.status().message());
  if (parsed->outcome == FlagsOutcome::kExit) return 0;
  if (auto status = CheckMembersAreIdentifiable(parsed->options); !status.ok())
    return Fail(status.message());
  if (parsed->outcome == FlagsOutcome::kCheckConfig) return CheckConfig(parsed->options);
  const auto check_reload = [&] {
    return ParseNodeOptions(argc, argv, ProcessEnvironment(), &parsed->snapshot).status();
  };
  const Restarter restarter(argv, parsed->options.data_dir, &signals);
  const absl::Status status = Run(parsed->options, check_reload, signals, restarter);
  if (status.ok()) return 0;
  // The same error in the first run is more likely a mistake, which should end the program.
  if (restarter.is_restart()) restarter.RestartOrExit(status);
  return Fail(status.message());
}

}  // namespace
}  // namespace synod::node

int main(int argc, char** argv) {
  synod::DisableDeadlockDetection();
  synod::DisableProtobufLogging();
  return synod::node::Main(argc, argv);
}
