// Entry point of synod-balancer. Parses the flags, starts the control plane, the data plane and the
// admin listeners, and then waits for signals.
//
// On SIGTERM or SIGINT, the process sets its health status to NOT_SERVING, drains the in-flight
// calls and exits with status 0. A signal that arrives before the balancer serves clients makes it
// exit immediately. common/process/stop_signals.h describes how a blocked shutdown is ended.
//
// On SIGHUP, the process rereads the configuration file and applies the reloadable keys whose
// values have changed, except for keys that are overridden by a flag or an environment variable. A
// setting made through the admin API therefore survives a reload. If the file is invalid, the
// current settings remain in effect.
#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "balancer/admin/admin_server.h"
#include "balancer/admin/console_controls.h"
#include "balancer/admin/status_handlers.h"
#include "balancer/admin/traffic_history.h"
#include "balancer/control/control.h"
#include "balancer/options.h"
#include "balancer/proxy/proxy.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "common/base/version.h"
#include "common/config/flags.h"
#include "common/diagnosis/diagnose.h"
#include "common/grpc/credentials.h"
#include "common/grpc/library_logging.h"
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

// Startup timeouts. The balancer needs the node names to validate --weights, so it waits for them
// first. It then waits for a backend to become ready, to avoid rejecting clients that reconnect
// right after a balancer restart.
constexpr absl::Duration kNodeDiscoveryTimeout = absl::Seconds(5);
constexpr absl::Duration kBackendReadyTimeout = absl::Seconds(2);

// Time allowed for a whole shutdown, in addition to --drain-timeout.
constexpr absl::Duration kExitTimeout = absl::Seconds(3);

int ReportFailure(const absl::Status& status) {
  std::fprintf(stderr, "synod-balancer: %s\n", std::string(status.message()).c_str());
  return EXIT_FAILURE;
}

std::vector<TlsFlagGroup> TlsFlagGroups(const Options& options) {
  return {
      {"", options.client_tls}, {"admin-", options.admin_tls}, {"backend-", options.backend_tls}};
}

int CheckConfig(const Options& options) {
  std::vector<std::string> warnings;
  const absl::Status status = CheckExpiries(TlsFlagGroups(options), SystemClock().Wall(), warnings);
  for (const std::string& warning : warnings) {
    std::fprintf(stderr, "synod-balancer: warning: %s\n", warning.c_str());
  }
  if (!status.ok()) return ReportFailure(status);
  std::puts("synod-balancer: the configuration is valid");
  return EXIT_SUCCESS;
}

// The running balancer. Members are destroyed in reverse order of declaration.
class Balancer {
 public:
  Balancer(Options options, const Flags* flags, StopSignals* signals, Logger::Sink audit_sink)
      : options_(std::move(options)),
        flags_(flags),
        signals_(signals),
        startup_file_values_(flags->ReadFile().value_or(std::map<std::string, std::string>())),
        log_(options_.log, &clock_, StderrSink(), std::move(audit_sink)) {}

  absl::Status Start() {
    log_.Info("starting").With("release", BuildRelease()).With("commit", BuildCommit());
    RETURN_IF_ERROR(LoadTls());
    options_.control.own_conditions = [this] { return OwnConditions(); };
    control_ = Control::Start(options_.control, &log_, &clock_);
    RETURN_IF_ERROR(AwaitNodes());
    signals_->SetGracePeriod(options_.proxy.drain_timeout + kExitTimeout);
    return StartServing();
  }

  // Handles SIGHUP, samples the traffic and polls the certificate monitor until SIGTERM or SIGINT
  // arrives.
  void Run() {
    NotifyServiceManager(ServiceState::kReady, "serving", log_);
    MonotonicTime certificate_poll_time = clock_.Monotonic();
    while (true) {
      const StopSignals::Request request = signals_->Wait(TrafficHistory::kUpdateInterval);
      if (request == StopSignals::Request::kStop) return;
      if (request == StopSignals::Request::kReload) Reload();
      const MonotonicTime now = clock_.Monotonic();
      if (request == StopSignals::Request::kReload ||
          now - certificate_poll_time >= CertificateMonitor::kPollInterval) {
        certificate_poll_time = now;
        certificate_monitor_.Poll();
      }
      traffic_.Update(*control_->view(), proxy_->counters().unrouted_calls, now);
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
    struct {
      const TlsFiles& files;
      TlsContext::Side side;
      std::shared_ptr<TlsContext>& context;
    } const contexts[] = {
        {options_.client_tls, TlsContext::Side::kServer, options_.proxy.tls},
        {options_.admin_tls, TlsContext::Side::kServer, admin_tls_},
        {options_.backend_tls, TlsContext::Side::kClient, options_.proxy.backend_tls},
    };
    for (const auto& [files, side, context] : contexts) {
      if (files.empty()) continue;
      ASSIGN_OR_RETURN(context, TlsContext::Load(side, files, &clock_, &log_));
    }
    options_.proxy.has_backend_client_cert = !options_.backend_tls.certificate.empty();
    if (!options_.backend_tls.empty()) {
      options_.control.backend_credentials = ChannelCredentials(options_.backend_tls);
    }
    return absl::OkStatus();
  }

  std::vector<cluster::v1::Condition> OwnConditions() const {
    auto conditions =
        diagnosis::CertificateConditions(certificate_monitor_.expiries(), clock_.Wall());
    for (const auto& condition : traffic_.Conditions()) conditions.push_back(condition);
    return conditions;
  }

  absl::Status AwaitNodes() {
    if (!options_.control.settings.weights.empty()) {
      RETURN_IF_ERROR(control_->AwaitValidWeightNames(kNodeDiscoveryTimeout));
    }
    control_->AwaitReady(kBackendReadyTimeout);
    return absl::OkStatus();
  }

  absl::Status StartServing() {
    const StateSource source{.view = [this] { return control_->view(); },
                             .counters = [this] { return Counters(); },
                             .diagnosis = [this] { return control_->Diagnose(); },
                             .traffic = &traffic_,
                             .timeline = &control_->timeline(),
                             .console_controls = options_.console_controls};
    const auto draining = [this] { return draining_.load(); };
    const auto handlers = WithCertificateEndpoints(MakeStatusHandlers(source, draining, &clock_),
                                                   &certificate_monitor_);
    ProxyOptions options = options_.proxy;
    options.log = &log_;
    if (!options_.access_log_outputs.empty()) {
      ASSIGN_OR_RETURN(auto sink,
                       OpenLogOutputs("--access-log-outputs", options_.access_log_outputs));
      options.access_log =
          std::make_shared<AccessLog>(options_.access_log, &clock_, std::move(sink));
    }
    options.endpoints = std::make_shared<HttpEndpoints>(
        FilterClientPortHandlers(handlers),
        options_.control.generic
            ? "This port serves gRPC. Use a gRPC client."
            : "This port serves the etcd v3 gRPC API. Use a client such as etcdctl.");
    ASSIGN_OR_RETURN(proxy_, Proxy::Start(std::move(options), control_->view(), &clock_));
    serving_ = true;
    control_->SetPublishCallback(
        [this](std::shared_ptr<const View> view) { proxy_->SetView(std::move(view)); });
    return StartAdmin(handlers, source);
  }

  // Returns zeros until proxy_ has been assigned, because an HTTP handler may run before then.
  ProxyCounters Counters() const { return serving_ ? proxy_->counters() : ProxyCounters(); }

  absl::Status StartAdmin(const std::map<std::string, HttpHandler>& handlers,
                          const StateSource& source) {
    const AdminActions actions(control_.get(), &log_);
    const auto endpoints =
        std::make_shared<HttpEndpoints>(handlers, "This port is for administration.");
    const ConsoleControls::Options controls{options_.console_controls, options_.proxy.allowed_hosts,
                                            actions, endpoints};
    ASSIGN_OR_RETURN(
        http_server_,
        HttpServer::Start(
            {.program = "synod-balancer",
             .listen = {(admin_tls_ ? "https://" : "http://") + options_.admin_listen.ToString()},
             .tls = admin_tls_,
             .endpoints = endpoints,
             .logger = &log_,
             .allowed_hosts = options_.proxy.allowed_hosts,
             .share_port = options_.proxy.share_port},
            &clock_, [&](EventLoop*) { return std::make_unique<ConsoleControls>(controls); }));
    ASSIGN_OR_RETURN(admin_server_, AdminServer::Start({options_.admin_grpc_listen, admin_tls_,
                                                        options_.proxy.share_port},
                                                       {actions, source, &log_, &clock_}));
    log_.Info("serving")
        .With("listen", ReplacePort(options_.proxy.listen, proxy_->port()))
        .With("admin", ReplacePort(options_.admin_listen.ToString(), http_server_->ports().front()))
        .With("admin_grpc",
              ReplacePort(options_.admin_grpc_listen.ToString(), admin_server_->port()))
        .With("policy", options_.control.settings.policy)
        .With("generic", options_.control.generic);
    return absl::OkStatus();
  }

  // Returns `listen_address` with its port replaced by `port`. The bound port differs from the
  // configured one if port 0 was requested.
  static std::string ReplacePort(const std::string& listen_address, uint16_t port) {
    return listen_address.substr(0, listen_address.rfind(':') + 1) + std::to_string(port);
  }

  absl::Status ApplyFileValues(const Flags::Values& values) {
    for (const std::string& key : KeysRequiringRestart(startup_file_values_, values)) {
      if (flags_->OverridesFile(key)) continue;
      log_.Warn("config file change requires a restart").With("key", key);
    }
    Flags::Values changed_values = ChangedValues(applied_file_values_, values);
    for (const auto& [key, value] : values) {
      if (!flags_->OverridesFile(key)) continue;
      log_.Warn("config file key ignored; overridden by a flag or environment variable")
          .With("key", key);
      changed_values.erase(key);
    }
    ASSIGN_OR_RETURN(const auto settings, WithFileValues(control_->settings(), changed_values));
    std::optional<Seeds> seeds;
    if (const auto text = changed_values.find("backends"); text != changed_values.end()) {
      ASSIGN_OR_RETURN(seeds, ParseSeeds(text->second));
    }
    const absl::Status status = control_->ApplySettings(settings, seeds);
    if (status.ok()) applied_file_values_ = values;
    return status;
  }

  void Reload() {
    NotifyServiceManager(ServiceState::kReloading, "reloading", log_);
    const auto values = flags_->ReadFile();
    const absl::Status status = values.ok() ? ApplyFileValues(*values) : values.status();
    const Settings settings = control_->settings();
    log_.Audit(
        {.action = "ReloadConfiguration",
         .outcome = AuditOutcomeOf(status),
         .details = {{"policy", settings.policy}, {"weights", FormatWeights(settings.weights)}},
         .error = std::string(status.message())});
    if (status.ok()) {
      log_.Info("configuration reloaded").With("policy", settings.policy);
    } else {
      log_.Error("failed to reload configuration; keeping the previous settings")
          .With("error", status.message());
    }
    NotifyServiceManager(
        ServiceState::kReady,
        status.ok() ? "serving" : "serving with the previous settings; reload failed", log_);
  }

  Options options_;
  std::shared_ptr<TlsContext> admin_tls_;
  const Flags* const flags_;
  StopSignals* const signals_;
  const std::map<std::string, std::string> startup_file_values_;
  Flags::Values applied_file_values_ = startup_file_values_;  // As of the last successful reload.
  const SystemClock clock_;
  Logger log_;
  CertificateMonitor certificate_monitor_{TlsFlagGroups(options_), &clock_, &log_};
  TrafficHistory traffic_{clock_.Monotonic(), options_.access_log.slow_threshold};
  std::atomic<bool> draining_{false};
  std::atomic<bool> serving_{false};  // True once proxy_ is set.
  std::unique_ptr<Proxy> proxy_;
  std::unique_ptr<Control> control_;  // Publishes to proxy_, so it must be destroyed first.
  std::unique_ptr<HttpServer> http_server_;
  std::unique_ptr<AdminServer> admin_server_;
};

int Main(int argc, const char* const* argv) {
  StopSignals& signals = StopSignals::Install("synod-balancer");
  FlagValues values;
  Flags flags("synod-balancer", "SYNOD_BALANCER",
              "Load-balances individual calls to a Synod cluster or any other gRPC service.");
  AddFlags(flags, &values);
  const auto outcome = flags.Parse(argc, argv, ProcessEnvironment());
  if (!outcome.ok()) return ReportFailure(outcome.status());
  if (*outcome == FlagsOutcome::kExit) return EXIT_SUCCESS;
  auto options = OptionsFromFlags(values);
  if (!options.ok()) return ReportFailure(options.status());
  if (*outcome == FlagsOutcome::kCheckConfig) return CheckConfig(*options);

  signals.SetGracePeriod(absl::ZeroDuration());  // There are no calls to drain yet.
  ExcludeMemoryFromCoreDumps();
  DisableGrpcLogging();

  auto audit_sink = OpenAuditLogOutputs(options->audit_log_outputs);
  if (!audit_sink.ok()) return ReportFailure(audit_sink.status());
  Balancer balancer(*std::move(options), &flags, &signals, *std::move(audit_sink));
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
