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

// How long calls under way may finish after a request to stop.
constexpr absl::Duration kShutdownGrace = absl::Seconds(3);

// What it takes to tell them that they did not.
constexpr absl::Duration kFinalResponseGrace = absl::Milliseconds(500);

int Fail(absl::string_view reason) {
  const std::string line = absl::StrCat("synod-node: ", reason, "\n");
  std::fwrite(line.data(), 1, line.size(), stderr);
  return 1;
}

std::vector<FlaggedTlsFiles> TlsFilesOf(const NodeOptions& options) {
  return {{"", options.client_tls}, {"peer-", options.peer_tls}};
}

// The peer port has no other authentication than TLS, and gives access to all data and to the
// membership. Returns a warning if the flags open it to clients.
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

// Past the log and without clean-up: after a failed sync nothing that runs may be trusted to make
// things better.
void ExitOnFatalError(absl::string_view operation, const absl::Status& reason) {
  Fail(absl::StrCat("stopped: ", operation, " failed: ", reason.message()));
  _exit(1);
}

// How the node tells this process that it is no member any more: one that stays blocked, so that it
// cannot do harm when the process is stopping already. SIGTERM would.
const int kRemovedSignal = SIGRTMIN;

sigset_t MakeSignalSet(std::initializer_list<int> numbers) {
  sigset_t signals;
  sigemptyset(&signals);
  for (const int number : numbers) sigaddset(&signals, number);
  return signals;
}

// While they are blocked.
bool StopRequested() {
  sigset_t pending;
  sigpending(&pending);
  return sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1;
}

// Waits for SIGTERM, SIGINT or the removal; from then on the next of the first two ends the process
// at once. Polls the certificates meanwhile.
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

// Asked before the data directory is made, so that a port in use leaves nothing behind.
absl::Status CheckPortsAvailable(const NodeOptions& options) {
  std::vector<Url> urls = options.listen_client_urls;
  urls.push_back(options.listen_peer_url);
  urls.insert(urls.end(), options.listen_metrics_urls.begin(), options.listen_metrics_urls.end());
  for (const Url& url : urls) {
    if (auto status = CheckCanListen(url.address.ToString()); !status.ok()) return status;
  }
  return absl::OkStatus();
}

// In order, so that clients notice little: another node leads before this one is gone, and
// calls that still wait at the end fail with etcd's words instead of gRPC's.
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

// The options of the client server that follow from the flags alone.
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
  // etcd: 5 s for the disk and the network, and an election or two.
  serve.request_timeout = absl::Seconds(5) + 2 * options.election_timeout;
  // etcd's rule: a lease must outlast an election.
  serve.min_lease_ttl =
      absl::ToInt64Seconds(absl::Ceil(1.5 * options.election_timeout, absl::Seconds(1)));
  serve.quorum_contact_limit = 3 * options.election_timeout;
  serve.leaderless_limit = options.election_timeout;
  serve.stall_limit = serve.quorum_contact_limit;
  // Twice what the node itself stops at: a backup must not bring it near to that.
  serve.backups = {options.data_dir, 2 * static_cast<uint64_t>(options.disk_reserve_bytes)};
  serve.serving_threads = std::max(1, static_cast<int>(std::thread::hardware_concurrency()));
  return serve;
}

int Run(const NodeOptions& options) {
  if (auto status = CheckPortsAvailable(options); !status.ok()) return Fail(status.message());
  // Before any thread starts, so that all inherit it and only AwaitStop sees the signals.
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

  // Each listener has its own threads for pages, so that clients cannot delay health checks.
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
  // Debian's Abseil looks for deadlocks at each lock, which costs some 4 % of the node's time.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  synod::DisableProtobufLogging();
  return synod::node::Main(argc, argv);
}
