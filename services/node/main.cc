// synod-node: one consensus replica serving the etcd v3 gRPC API.

#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <initializer_list>
#include <memory>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/base/core_files.h"
#include "common/base/private_files.h"
#include "common/base/steady_wait.h"
#include "common/grpc/library_logging.h"
#include "common/http/server/endpoints.h"
#include "common/http/server/server.h"
#include "common/log/logger.h"
#include "common/metrics/certificate_endpoints.h"
#include "common/net/socket.h"
#include "common/tls/certificates.h"
#include "services/api/client_server.h"
#include "services/node/http_endpoints.h"
#include "services/node/node.h"
#include "services/node/options.h"

namespace synod::node {
namespace {

// Time allowed for in-flight RPCs to finish after a shutdown request.
constexpr absl::Duration kShutdownGrace = absl::Seconds(3);

// Additional time for sending error responses to the RPCs that did not finish.
constexpr absl::Duration kFinalResponseGrace = absl::Milliseconds(500);

int Fail(absl::string_view reason) {
  const std::string line = absl::StrCat("synod-node: ", reason, "\n");
  std::fwrite(line.data(), 1, line.size(), stderr);
  return 1;
}

std::vector<FlaggedTlsFiles> TlsFilesOf(const NodeOptions& options) {
  return {{"", options.client_tls}, {"peer-", options.peer_tls}};
}

// The peer port is authenticated only by TLS, and gives access to all data and to the membership.
// Returns a warning if the flags expose it to clients.
std::vector<std::string> PeerPortWarnings(const NodeOptions& options) {
  const TlsFiles& peer = options.peer_tls;
  const bool tls = options.listen_peer_url.scheme == "https";
  if (!tls || peer.trusted_ca.empty()) {
    if (!tls && options.client_tls.trusted_ca.empty()) return {};
    return {
        "the peer port accepts connections without a certificate; use an https URL in "
        "--listen-peer-urls and set --peer-trusted-ca-file"};
  }
  const bool restricted = !peer.allowed_common_names.empty() || !peer.allowed_hostnames.empty();
  if (restricted || !IsIssuedBy(options.client_tls.trusted_ca, peer.trusted_ca)) return {};
  return {
      "client certificates are also accepted on the peer port; use separate CAs in "
      "--trusted-ca-file and --peer-trusted-ca-file, or set --peer-cert-allowed-cn"};
}

int CheckConfig(const NodeOptions& options) {
  std::vector<std::string> warnings = PeerPortWarnings(options);
  const absl::Status status = CheckExpiries(TlsFilesOf(options), SystemClock().Wall(), warnings);
  for (const std::string& warning : warnings) {
    std::fprintf(stderr, "synod-node: warning: %s\n", warning.c_str());
  }
  if (!status.ok()) return Fail(status.message());
  std::puts("synod-node: the configuration is valid");
  return 0;
}

// Bypasses the logger and skips cleanup, because it is not safe to run more code after a failed
// sync.
void ExitOnFatalError(absl::string_view operation, const absl::Status& reason) {
  Fail(absl::StrCat("stopped: ", operation, " failed: ", reason.message()));
  _exit(1);
}

// Signal by which the node notifies the main thread of its removal. Unlike SIGTERM, this signal
// stays blocked, so it cannot kill a process that is already shutting down.
const int kRemovedSignal = SIGRTMIN;

sigset_t MakeSignalSet(std::initializer_list<int> numbers) {
  sigset_t signals;
  sigemptyset(&signals);
  for (const int number : numbers) sigaddset(&signals, number);
  return signals;
}

// Returns whether SIGTERM or SIGINT is pending. Both signals must be blocked.
bool StopRequested() {
  sigset_t pending;
  sigpending(&pending);
  return sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1;
}

// Waits for SIGTERM, SIGINT or kRemovedSignal, and polls the certificates in the meantime.
// Afterward, SIGTERM or SIGINT terminates the process immediately.
int AwaitStop(Logger& log, CertificateMonitor& certificates) {
  const sigset_t signals = MakeSignalSet({SIGTERM, SIGINT, SIGHUP, kRemovedSignal});
  int signal = 0;
  const timespec interval = absl::ToTimespec(CertificateMonitor::kPollInterval);
  while ((signal = sigtimedwait(&signals, nullptr, &interval)) < 0 || signal == SIGHUP) {
    certificates.Poll();
    if (signal == SIGHUP) log.Warn("ignoring SIGHUP; flags are read only at startup");
  }
  const sigset_t fatal = MakeSignalSet({SIGTERM, SIGINT});
  std::signal(SIGTERM, SIG_DFL);
  std::signal(SIGINT, SIG_DFL);
  pthread_sigmask(SIG_UNBLOCK, &fatal, nullptr);
  return signal;
}

// Called before the data directory is created, so that a port conflict leaves no files behind.
absl::Status CheckPortsAvailable(const NodeOptions& options) {
  std::vector<Url> urls = options.listen_client_urls;
  urls.push_back(options.listen_peer_url);
  urls.insert(urls.end(), options.listen_metrics_urls.begin(), options.listen_metrics_urls.end());
  for (const Url& url : urls) {
    if (auto status = CheckCanListen(url.address.ToString()); !status.ok()) return status;
  }
  return absl::OkStatus();
}

// Shuts down gracefully. Leadership is transferred first. RPCs that are still pending after the
// grace period fail with an etcd error instead of a generic gRPC error.
void StopServing(api::ClientServer& clients, Node& node) {
  node.Resign();
  Event done;
  std::thread watchdog([&] {
    if (!done.WaitWithTimeout(kShutdownGrace)) node.RejectClients();
  });
  clients.Shutdown(kShutdownGrace + kFinalResponseGrace);
  done.Notify();
  watchdog.join();
}

// Returns the client server options that depend only on the flags.
api::ClientServerOptions ServeOptions(const NodeOptions& options) {
  api::ClientServerOptions serve;
  serve.cert_common_name_auth = options.client_cert_auth;
  serve.password_cost = options.bcrypt_cost;
  serve.password_threads = std::max(1, static_cast<int>(std::thread::hardware_concurrency()) / 2);
  serve.allowed_hosts = AllowedHosts(options.host_whitelist);
  serve.allowed_origins = AllowedOrigins(options.cors);
  for (const Url& url : options.listen_client_urls) serve.listen.push_back(url.ToString());
  serve.max_request_bytes = options.max_request_bytes;
  serve.max_txn_ops = options.max_txn_ops;
  serve.watch_progress_interval = options.watch_progress_notify_interval;
  // As in etcd: 5 s for disk and network latency, plus two election timeouts.
  serve.request_timeout = absl::Seconds(5) + 2 * options.election_timeout;
  // As in etcd, a lease must outlast an election.
  serve.min_lease_ttl =
      absl::ToInt64Seconds(absl::Ceil(1.5 * options.election_timeout, absl::Seconds(1)));
  serve.quorum_contact_limit = 3 * options.election_timeout;
  serve.leaderless_limit = options.election_timeout;
  serve.stall_limit = serve.quorum_contact_limit;
  // Require twice the disk reserve, so that a backup cannot trigger the NOSPACE alarm.
  serve.backups = {options.data_dir, 2 * static_cast<uint64_t>(options.disk_reserve_bytes)};
  serve.serving_threads = std::max(1, static_cast<int>(std::thread::hardware_concurrency()));
  return serve;
}

int Run(const NodeOptions& options) {
  if (auto status = CheckPortsAvailable(options); !status.ok()) return Fail(status.message());
  // Block the signals before starting any thread, so that only AwaitStop() receives them.
  const sigset_t signals = MakeSignalSet({SIGTERM, SIGINT, SIGHUP, kRemovedSignal});
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  std::signal(SIGPIPE, SIG_IGN);
  ExcludeMemoryFromCoreDumps();
  SetPrivateUmask();

  SystemClock clock;
  Logger log(options.log, &clock);
  log.Info("starting").With("name", options.name).With("data_dir", options.data_dir);
  for (const std::string& warning : PeerPortWarnings(options)) log.Warn(warning);
  CertificateMonitor certificates(TlsFilesOf(options), &clock, &log);
  auto node =
      Node::Start(options, &log, &clock,
                  {ExitOnFatalError, [] { kill(getpid(), kRemovedSignal); }, StopRequested});
  if (absl::IsCancelled(node.status())) {
    log.Info("stopped").With("reason", node.status().message());
    return 0;
  }
  if (!node.ok()) return Fail(node.status().message());

  // Each listener has its own HTTP handler threads, so that clients cannot delay health checks.
  const auto make_endpoints = [&] {
    return std::make_shared<HttpEndpoints>(
        WithCertificateEndpoints(NodeEndpoints(node->get()), &certificates),
        "This port serves the etcd v3 gRPC API. Use etcdctl or an etcd client.");
  };
  std::shared_ptr<TlsContext> tls;
  if (!options.client_tls.empty()) {
    auto loaded = TlsContext::Load(TlsContext::Side::kServer, options.client_tls, &clock, &log);
    if (!loaded.ok()) return Fail(loaded.status().message());
    tls = *std::move(loaded);
  }
  auto tokens =
      api::TokenProvider::Create(options.auth_token, absl::Seconds(options.auth_token_ttl), &clock);
  if (!tokens.ok()) return Fail(tokens.status().message());
  api::ClientServerOptions serve = ServeOptions(options);
  serve.tokens = *std::move(tokens);
  serve.pages = make_endpoints();
  serve.tls = tls;
  serve.observer = (*node)->call_observer();
  serve.log = &log;
  auto clients = api::ClientServer::Start(std::move(serve), node->get());
  if (!clients.ok()) return Fail(clients.status().message());

  std::unique_ptr<HttpServer> metrics;
  if (!options.listen_metrics_urls.empty()) {
    HttpServerOptions server_options{
        .program = "synod-node", .tls = tls, .endpoints = make_endpoints(), .logger = &log};
    for (const Url& url : options.listen_metrics_urls)
      server_options.listen.push_back(url.ToString());
    auto server = HttpServer::Start(std::move(server_options), &clock);
    if (!server.ok()) return Fail(server.status().message());
    metrics = *std::move(server);
  }

  log.Info("serving").With("name", options.name);
  const int signal = AwaitStop(log, certificates);
  log.Info("stopping").With("signal", signal);
  StopServing(**clients, **node);
  metrics.reset();
  clients->reset();
  node->reset();
  log.Info("stopped");
  return 0;
}

int Main(int argc, char** argv) {
  const auto parsed = ParseNodeOptions(argc, argv, ProcessEnvironment());
  if (!parsed.ok()) return Fail(parsed.status().message());
  switch (parsed->outcome) {
    case FlagsOutcome::kExit:
      return 0;
    case FlagsOutcome::kCheckConfig:
      return CheckConfig(parsed->options);
    case FlagsOutcome::kRun:
      break;
  }
  return Run(parsed->options);
}

}  // namespace
}  // namespace synod::node

int main(int argc, char** argv) {
  // Debian's Abseil build runs deadlock detection on every lock, which costs about 4% of CPU time.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  synod::DisableProtobufLogging();
  return synod::node::Main(argc, argv);
}
