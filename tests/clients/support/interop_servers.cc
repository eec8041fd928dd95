#include "tests/clients/support/interop_servers.h"

#include <csignal>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/tls/tls_context.h"
#include "gtest/gtest.h"
#include "tests/clients/support/interop_service.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::clients {
namespace {

constexpr absl::Duration kStartTimeout = absl::Seconds(20);

}  // namespace

const Argv& InteropCases() {
  static const auto& cases = *new Argv{
      "empty_unary",
      "large_unary",
      "client_streaming",
      "server_streaming",
      "ping_pong",
      "empty_stream",
      "cancel_after_begin",
      "cancel_after_first_response",
      "timeout_on_sleeping_server",
      "status_code_and_message",
      "special_status_message",
      "custom_metadata",
      "unimplemented_method",
      "unimplemented_service",
  };
  return cases;
}

InteropServers::InteropServers()
    : log_({}, &clock_, [](absl::string_view) {}), methods_(InteropMethods()) {
  // OpenSSL may write to closed connections. The production binaries ignore SIGPIPE too.
  std::signal(SIGPIPE, SIG_IGN);
  ExpectSuccess({SYNOD_SOURCE_DIR "/deploy/local/certificates.sh", directory_.path(), "server"});
  StartServer();
  for (const Target& server : std::vector<Target>(targets_)) StartBalancer(server);
}

void InteropServers::StartServer() {
  auto tls =
      TlsContext::Load(TlsContext::Side::kServer, {certificate(), key(), ""}, &clock_, &log_);
  ASSERT_TRUE(tls.ok()) << tls.status();
  auto server = HttpServer::Start(
      {.program = "interop",
       .listen = {"http://127.0.0.1:0", "https://127.0.0.1:0"},
       .tls = *std::move(tls),
       .role = ListenerRole::kClients},
      &clock_, [this](EventLoop*) { return std::make_unique<GrpcService>(&methods_, &limits_); });
  ASSERT_TRUE(server.ok()) << server.status();
  server_ = *std::move(server);
  targets_ = {{server_->ports()[0], false}, {server_->ports()[1], true}};
}

void InteropServers::StartBalancer(Target backend) {
  const std::vector<int> ports = testing::FreePorts(3);
  const Argv tls_flags = {"--cert-file=" + certificate(), "--key-file=" + key(),
                          "--backend-trusted-ca-file=" + ca_file()};
  const Argv argv = {e2e::Program("synod-balancer"),
                     "--generic",
                     "--backends=" + testing::Loopback(backend.port),
                     "--listen=" + testing::Loopback(ports[0]),
                     "--admin-listen=" + testing::Loopback(ports[1]),
                     "--admin-grpc-listen=" + testing::Loopback(ports[2])};
  const std::string log = directory_ / absl::StrCat(ports[0], ".log");
  balancers_.push_back(std::make_unique<testing::Process>(
      testing::Command{.argv = backend.tls ? argv + tls_flags : argv}, log));
  EXPECT_TRUE(testing::Await(kStartTimeout, [&] {
    return testing::HttpGet(testing::Loopback(ports[1]), "/readyz").status == 200;
  })) << testing::ReadFile(log);
  targets_.push_back({ports[0], backend.tls});
}

}  // namespace synod::clients
