// Entry point of synod-balancer. Parses the flags, starts the control plane, the data plane and the
// admin listeners, and then waits for signals.
//
// On SIGTERM or SIGINT, the process sets its health status to NOT_SERVING, drains the in-flight
// calls and exits with status 0. A signal that arrives before the balancer serves clients makes it
// exit immediately. common/process/stop_signals.h describes how a blocked shutdown is ended.
//
// On SIGHUP, or on a change with --watch-config-file, the process rereads the configuration file
// and applies its pools and routes. A setting made through the admin API survives unless the file
// changes it. If the file is invalid or changes any other key, the reload is rejected, and all
// current settings remain in effect.
#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "balancer/admin/admin_server.h"
#include "balancer/admin/console_controls.h"
#include "balancer/admin/status_handlers.h"
#include "balancer/admin/traffic_history.h"
#include "balancer/config/file_watcher.h"
#include "balancer/config/options.h"
#include "balancer/pool_set.h"
#include "balancer/running_config.h"
#include "balancer/server/proxy.h"
#include "common/base/clock.h"
#include "common/base/escaping.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/base/version.h"
#include "common/config/flags.h"
#include "common/etcd/methods.h"
#include "common/grpc/gateway/gateway_errors.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/library_logging.h"
#include "common/http/server/endpoint_exchange.h"
#include "common/http/server/endpoints.h"
#include "common/http/server/server.h"
#include "common/log/log_outputs.h"
#include "common/log/logger.h"
#include "common/metrics/metrics_endpoint.h"
#include "common/process/deadlock_detection.h"
#include "common/process/private_files.h"
#include "common/process/service_manager.h"
#include "common/process/stop_signals.h"
#include "common/tls/certificates.h"
#include "common/tls/tls_context.h"

namespace synod::balancer {
namespace {

// Time allowed for a whole shutdown, in addition to --drain-timeout.
constexpr absl::Duration kExitTimeout = absl::Seconds(3);
constexpr absl::Duration kFilePollInterval = absl::Milliseconds(250);
constexpr absl::Duration kReloadRetryDelay = absl::Seconds(5);

int ReportFailure(const absl::Status& status) {
  std::fprintf(stderr, "synod-balancer: %s\n", std::string(status.message()).c_str());
  return EXIT_FAILURE;
}

int CheckConfig(const Options& options) {
  std::vector<std::string> warnings = options.warnings;
  const absl::Status status = CheckExpiries(TlsFlagGroups(options), SystemClock().Wall(), warnings);
  for (const std::string& warning : warnings) {
    std::fprintf(stderr, "synod-balancer: warning: %s\n", warning.c_str());
  }
  if (!status.ok()) return ReportFailure(status);
  std::puts("synod-balancer: the configuration is valid");
  return EXIT_SUCCESS;
}

std::unique_ptr<Exchange> RejectRequest(ServerConnection* client, const absl::Status& status) {
  return std::make_unique<EndpointExchange>(
      client, HttpResponse{HttpStatusFor(status.code()), "application/json", GatewayError(status)});
}

// Returns null if `allowed` contains the client.
std::unique_ptr<Exchange> RejectUnlistedClient(const AddressRanges& allowed,
                                               const HeaderList& headers,
                                               ServerConnection* client) {
  if (allowed.Contains(client->host())) return nullptr;
  const absl::Status status = absl::PermissionDeniedError(
      absl::StrCat("the address ", client->host(), " is not listed in --allowed-clients"));
  if (!IsGrpcContentType(headers.Get("content-type"))) return RejectRequest(client, status);
  // Without a body, these headers are gRPC's "Trailers-Only" response.
  return std::make_unique<EndpointExchange>(
      client, HttpResponse{.content_type = "application/grpc",
                           .body = "",
                           .headers = {{"grpc-status", absl::StrCat(status.raw_code())},
                                       {"grpc-message", PercentEncode(status.message())}}});
}

// Returns the options of the HTTP admin port, given those of the client port.
ProxyOptions AdminProxyOptions(const Options& options, ProxyOptions proxy,
                               ConsoleControls controls) {
  proxy.listen = options.admin_listen.ToString();
  proxy.service_listen.clear();
  proxy.proxy_protocol_senders = {};
  proxy.role = ListenerRole::kControl;
  proxy.threads = 1;
  proxy.tracer = nullptr;
  proxy.forward_client_names = false;
  proxy.has_evictable_calls = true;  // Slow calls must not lock out /metrics and /readyz.
  proxy.max_client_connections = HttpServerOptions().max_connections;
  proxy.max_header_bytes = HttpServerOptions().max_header_bytes;
  proxy.max_streams_per_client_connection = 100;
  proxy.max_connections_per_backend = 1;
  proxy.buffer_memory_bytes = 64 << 20;
  proxy.retry_memory_bytes = 8 << 20;
  proxy.max_window_bytes = 1 << 20;
  proxy.drain_timeout = absl::ZeroDuration();
  proxy.intercept = [controls = std::move(controls), data = options.console_data](
                        const HeaderList& headers,
                        ServerConnection* client) -> std::unique_ptr<Exchange> {
    if (!etcd::IsGatewayPath(headers.Get(":path"))) return controls.Begin(headers, client);
    const absl::Status status = data.Check(headers, client->host());
    return status.ok() ? nullptr : RejectRequest(client, status);
  };
  return proxy;
}

// The running balancer. Members are destroyed in reverse order of declaration.
class Balancer {
 public:
  using OptionsReader = std::function<absl::StatusOr<Options>(const ConfigSnapshot* running)>;

  Balancer(Options options, OptionsReader read_options, StopSignals* signals,
           Logger::Sink audit_sink)
      : options_(std::move(options)),
        read_options_(std::move(read_options)),
        signals_(signals),
        log_(options_.log, &clock_, StderrSink(), std::move(audit_sink)) {}

  // The HTTP handlers of the proxies use `pools_`, which is destroyed before the proxies.
  ~Balancer() {
    if (admin_proxy_ != nullptr) admin_proxy_->Drain();
    if (proxy_ != nullptr) proxy_->Drain();
  }

  absl::Status Start() {
    log_.Info("starting").With("release", BuildRelease()).With("commit", BuildCommit());
    if (!options_.watched_file.empty()) file_watcher_.emplace(options_.watched_file);
    RETURN_IF_ERROR(LoadTls());
    options_.proxy.balancer_id = absl::StrCat(absl::Hex(RandomNumber()));
    RETURN_IF_ERROR(Load(options_));
    follower_.Synchronize();
    signals_->SetGracePeriod(options_.proxy.drain_timeout + kExitTimeout);
    return StartServing();
  }

  // Handles SIGHUP, samples the traffic and polls the certificate monitor until SIGTERM or SIGINT
  // arrives.
  void Run() {
    NotifyServiceManager(ServiceState::kReady, "serving", log_);
    MonotonicTime certificate_poll_time = clock_.Monotonic();
    while (true) {
      const StopSignals::Request request =
          signals_->Wait(file_watcher_ ? kFilePollInterval : TrafficHistory::kUpdateInterval);
      if (request == StopSignals::Request::kStop) return;
      if (request == StopSignals::Request::kReload || (file_watcher_ && file_watcher_->Poll())) {
        Reload(/*is_retry=*/false);
      } else if (file_watcher_ && clock_.Monotonic() >= reload_retry_time_) {
        Reload(/*is_retry=*/true);
      }
      const MonotonicTime now = clock_.Monotonic();
      const bool polls_certificates =
          request == StopSignals::Request::kReload ||
          now - certificate_poll_time >= CertificateMonitor::kPollInterval;
      if (polls_certificates) certificate_poll_time = now;
      config_.WithPools([&](PoolSet& pools) {
        if (polls_certificates) {
          certificate_monitor_.Poll();
          pools.ReconnectAfterCaRemovals();
        }
        pools.UpdateTraffic();
      });
    }
  }

  void Drain() {
    log_.Info("draining").With("timeout", options_.proxy.drain_timeout);
    NotifyServiceManager(ServiceState::kStopping, "draining", log_);
    draining_ = true;
    admin_server_->SetServing(false);
    proxy_->Drain();
    log_.Info("stopped");
  }

 private:
  absl::Status LoadTls() {
    for (const auto& [files, context] : {std::tie(options_.client_tls, options_.proxy.tls),
                                         std::tie(options_.admin_tls, admin_tls_)}) {
      if (files.empty()) continue;
      ASSIGN_OR_RETURN(context, TlsContext::Load(TlsContext::Side::kServer, files, &clock_, &log_));
      certificate_monitor_.Track(files, context);
    }
    return absl::OkStatus();
  }

  absl::Status Load(const Options& options) {
    RETURN_IF_ERROR(config_.Load(options));
    loaded_snapshot_ = options.snapshot;
    return absl::OkStatus();
  }

  absl::Status StartServing() {
    const PoolSources source = [this] { return pools_.Sources(); };
    const auto draining = [this] { return draining_.load(); };
    const auto handlers = WithCertificateEndpoints(MakeStatusHandlers(source, draining, &clock_),
                                                   &certificate_monitor_);
    ProxyOptions options = options_.proxy;
    options.log = &log_;
    options.resolve = pools_.resolver();
    if (options_.allowed_clients)
      options.intercept = std::bind_front(RejectUnlistedClient, *options_.allowed_clients);
    if (!options_.access_log_outputs.empty()) {
      ASSIGN_OR_RETURN(auto sink,
                       OpenLogOutputs("--access-log-outputs", options_.access_log_outputs));
      options.access_log =
          std::make_shared<AccessLog>(options_.access_log, &clock_, std::move(sink));
    }
    ASSIGN_OR_RETURN(options.tracer, tracing::Tracer::Start(options_.tracing, &clock_, &log_));
    options.endpoints = std::make_shared<HttpEndpoints>(
        FilterClientPortHandlers(handlers),
        options_.pools.front().control.generic
            ? "This port serves gRPC. Use a gRPC client."
            : "This port serves the etcd v3 gRPC API. Use a client such as etcdctl.");
    ASSIGN_OR_RETURN(proxy_, Proxy::Start(options, pools_.routing(), &clock_));
    return StartAdmin(options, handlers, source);
  }

  absl::Status StartAdmin(const ProxyOptions& client_port,
                          std::map<std::string, HttpHandler> handlers, const PoolSources& source) {
    const AdminActions actions(source, &follower_, &log_, &clock_);
    handlers["/balancers"] = MakeBalancerListHandler(actions);
    const auto endpoints =
        std::make_shared<HttpEndpoints>(handlers, "This port is for administration.");
    // A change waits for the other balancers, and must not occupy the threads of the health probes.
    const auto control_threads =
        options_.console_controls
            ? std::make_shared<HttpEndpoints>(std::map<std::string, HttpHandler>(), "")
            : nullptr;
    const ConsoleControls::Options controls{options_.console_controls, options_.proxy.allowed_hosts,
                                            actions, control_threads};
    ProxyOptions admin_port = AdminProxyOptions(options_, client_port, ConsoleControls(controls));
    admin_port.tls = admin_tls_;
    admin_port.endpoints = endpoints;
    ASSIGN_OR_RETURN(admin_proxy_,
                     Proxy::Start(std::move(admin_port), pools_.admin_routing(), &clock_));
    pools_.Attach(proxy_.get(), admin_proxy_.get());
    follower_.Start();
    const auto routing = [this] { return pools_.DescribeRouting(); };
    ASSIGN_OR_RETURN(admin_server_, AdminServer::Start({options_.admin_grpc_listen, admin_tls_,
                                                        options_.proxy.share_port},
                                                       {actions, source, routing, &log_, &clock_}));
    LogEntry entry = log_.Info("serving");
    entry.With("listen", ReplacePort(options_.proxy.listen, proxy_->port()));
    if (!options_.proxy.service_listen.empty())
      entry.With("service_listen",
                 ReplacePort(options_.proxy.service_listen, proxy_->service_port()));
    entry.With("admin", ReplacePort(options_.admin_listen.ToString(), admin_proxy_->port()))
        .With("admin_grpc",
              ReplacePort(options_.admin_grpc_listen.ToString(), admin_server_->port()))
        .With("policy", options_.pools.front().control.settings.policy)
        .With("generic", options_.pools.front().control.generic);
    return absl::OkStatus();
  }

  // Returns `listen_address` with its port replaced by `port`. The bound port differs from the
  // configured one if port 0 was requested.
  static std::string ReplacePort(const std::string& listen_address, uint16_t port) {
    return listen_address.substr(0, listen_address.rfind(':') + 1) + std::to_string(port);
  }

  absl::Status ApplyFile() {
    ASSIGN_OR_RETURN(const Options next, read_options_(&loaded_snapshot_));
    return Load(next);
  }

  // A watched file may be rejected only until a backend or another file appears, and will not
  // change again. It is therefore retried, and `is_retry` keeps the same error out of the logs.
  void Reload(bool is_retry) {
    if (!is_retry) NotifyServiceManager(ServiceState::kReloading, "reloading", log_);
    const absl::Status status = ApplyFile();
    reload_retry_time_ =
        status.ok() ? MonotonicTime::InfiniteFuture() : clock_.Monotonic() + kReloadRetryDelay;
    if (std::exchange(reload_status_, status) == status && is_retry) return;
    config_.SetReloadStatus(status);
    follower_.Notify();
    const Settings settings = pools_.Sources().front().control->settings();
    log_.Audit(
        {.action = "ReloadConfiguration",
         .outcome = AuditOutcomeOf(status),
         .details = {{"policy", settings.policy}, {"weights", FormatWeights(settings.weights)}},
         .error = std::string(status.message())});
    if (status.ok()) {
      log_.Info("configuration reloaded").With("policy", settings.policy);
    } else {
      log_.Error("failed to reload configuration; keeping the previous settings")
          .AsTransition()
          .With("error", status.message());
    }
    NotifyServiceManager(
        ServiceState::kReady,
        status.ok() ? "serving" : "serving with the previous settings; reload failed", log_);
  }

  Options options_;                 // As of the start.
  ConfigSnapshot loaded_snapshot_;  // As of the last accepted reload.
  std::shared_ptr<TlsContext> admin_tls_;
  const OptionsReader read_options_;
  std::optional<FileWatcher> file_watcher_;
  absl::Status reload_status_;
  MonotonicTime reload_retry_time_ = MonotonicTime::InfiniteFuture();
  StopSignals* const signals_;
  const SystemClock clock_;
  Logger log_;
  CertificateMonitor certificate_monitor_{TlsFlagGroups(options_), &clock_, &log_};
  std::atomic<bool> draining_{false};
  std::unique_ptr<Proxy> proxy_;
  std::unique_ptr<Proxy> admin_proxy_;  // See balancer/admin/console_data.h.
  // Publishes to the proxies, so it must be destroyed first.
  PoolSet pools_{&options_, &certificate_monitor_, &log_, &clock_};
  RunningConfig config_{options_.uses_stored_routes, &pools_, &certificate_monitor_, &log_};
  SettingsFollower follower_{options_.name, &config_, &log_, &clock_};
  std::unique_ptr<AdminServer> admin_server_;
};

int Main(int argc, const char* const* argv) {
  StopSignals& signals = StopSignals::Install("synod-balancer");
  const auto read_options = std::bind_front(ParseOptions, argc, argv);
  auto options = read_options(/*running=*/nullptr);
  if (!options.ok()) return ReportFailure(options.status());
  if (options->action == FlagsOutcome::kExit) return EXIT_SUCCESS;
  if (options->action == FlagsOutcome::kCheckConfig) return CheckConfig(*options);

  signals.SetGracePeriod(absl::ZeroDuration());  // There are no calls to drain yet.
  ExcludeMemoryFromCoreDumps();
  DisableGrpcLogging();

  auto audit_sink = OpenAuditLogOutputs(options->audit_log_outputs);
  if (!audit_sink.ok()) return ReportFailure(audit_sink.status());
  Balancer balancer(*std::move(options), read_options, &signals, *std::move(audit_sink));
  if (auto status = balancer.Start(); !status.ok()) return ReportFailure(status);
  balancer.Run();
  balancer.Drain();
  return EXIT_SUCCESS;
}

}  // namespace
}  // namespace synod::balancer

int main(int argc, char** argv) {
  synod::DisableDeadlockDetection();
  return synod::balancer::Main(argc, argv);
}
