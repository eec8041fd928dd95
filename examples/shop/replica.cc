#include "replica.h"

#include <grpcpp/ext/proto_server_reflection_plugin.h>
#include <grpcpp/health_check_service_interface.h>
#include <signal.h>

#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <iostream>
#include <iterator>
#include <thread>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "registration.h"
#include "tracing.h"

namespace shop {
namespace {

// Longer than the balancers' health check interval, which covers a failed deregistration.
constexpr std::chrono::milliseconds kDrainDelay(1500);
// Streams, and calls that take longer than this, are canceled at shutdown.
constexpr std::chrono::seconds kShutdownTimeout(5);
// The health service reports this name once the balancers can find the replica.
constexpr char kRegisteredHealthName[] = "registered";

[[noreturn]] void Fail(const std::string& message) {
  std::cerr << message << "\n";
  std::quick_exit(EXIT_FAILURE);
}

// Returns an environment variable, which is required unless there is a `fallback`.
std::string Setting(const std::string& name, const char* fallback = nullptr) {
  const char* const value = std::getenv(name.c_str());
  if (value != nullptr && *value != '\0') return value;
  if (fallback == nullptr) Fail(name + " is not set");
  return fallback;
}

std::string ReadFile(const std::string& path) {
  std::ifstream file(path);
  if (!file) Fail("cannot read " + path);
  return {std::istreambuf_iterator<char>(file), {}};
}

std::string OwnAddress() {
  const std::string host = Setting("SHOP_HOST", "127.0.0.1");
  const std::string port_text = Setting("SHOP_PORT");
  int port = 0;
  if (!absl::SimpleAtoi(port_text, &port) || port < 1 || port > UINT16_MAX)
    Fail("SHOP_PORT is '" + port_text + "'; expected a number from 1 to 65535");
  return absl::StrCat(absl::StrContains(host, ':') ? "[" + host + "]" : host, ":", port);
}

std::shared_ptr<grpc::Channel> ConnectToBalancer() {
  std::shared_ptr<grpc::ChannelCredentials> credentials = grpc::InsecureChannelCredentials();
  if (const std::string directory = Setting("SHOP_TLS_DIR", ""); !directory.empty()) {
    credentials = grpc::SslCredentials({.pem_root_certs = ReadFile(directory + "/ca.crt"),
                                        .pem_private_key = ReadFile(directory + "/tls.key"),
                                        .pem_cert_chain = ReadFile(directory + "/tls.crt")});
  }

  // By default, gRPC does not notice a machine that has lost power, and waits for up to two minutes
  // before it reconnects.
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_KEEPALIVE_TIME_MS, 10'000);
  arguments.SetInt(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, 2'000);
  arguments.SetInt(GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0);
  arguments.SetInt(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, 100);
  arguments.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 1'000);
  return grpc::CreateCustomChannel(Setting("SHOP_BALANCER"), credentials, arguments);
}

sigset_t StopSignals() {
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
  return signals;
}

}  // namespace

Replica::Replica(const std::string& name)
    : address_(OwnAddress()), pool_(Setting("SHOP_POOL", name.c_str())) {
  // gRPC's threads inherit the mask, so only sigwait() receives these signals.
  const sigset_t signals = StopSignals();
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);

  if (const std::string collector = Setting("OTEL_EXPORTER_OTLP_ENDPOINT", ""); !collector.empty())
    ExportSpans(name, std::string(absl::StripPrefix(collector, "http://")));
  balancer_ = ConnectToBalancer();
  store_ = std::make_unique<Store>(balancer_, name, Setting("SHOP_PASSWORD", ""));
}

void Replica::Serve(grpc::Service* service) {
  grpc::EnableDefaultHealthCheckService(true);
  grpc::reflection::InitProtoReflectionServerBuilderPlugin();
  grpc::ServerBuilder builder;
  builder.AddChannelArgument(GRPC_ARG_ALLOW_REUSEPORT, 0);
  builder.AddListeningPort(address_, grpc::InsecureServerCredentials());
  builder.RegisterService(service);
  const std::unique_ptr<grpc::Server> server = builder.BuildAndStart();
  if (server == nullptr) Fail("cannot listen on " + address_);
  grpc::HealthCheckServiceInterface* const health = server->GetHealthCheckService();

  {
    const Registration registration(store(), pool_, address_, [health] {
      health->SetServingStatus(kRegisteredHealthName, true);
    });
    const sigset_t signals = StopSignals();
    int received = 0;
    sigwait(&signals, &received);
    health->Shutdown();
  }

  // Keep serving until every balancer has seen that the replica is leaving, so that no call fails.
  std::this_thread::sleep_for(kDrainDelay);
  server->Shutdown(std::chrono::system_clock::now() + kShutdownTimeout);
  std::clog << "stopped\n";
}

}  // namespace shop
