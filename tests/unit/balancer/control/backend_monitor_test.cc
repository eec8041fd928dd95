// Tests how the control plane tracks the connection to each backend and the health of the backend.
// In generic mode (--generic), the backends are arbitrary gRPC servers rather than Synod nodes.
#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <string>
#include <utility>

#include "etcd/auth.grpc.pb.h"
#include "gmock/gmock.h"
#include "grpc/health/v1/health.grpc.pb.h"
#include "gtest/gtest.h"
#include "tests/support/await.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/support/process/delay_proxy.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/unit/balancer/control/control_fixture.h"
#include "tests/unit/balancer/control/fake_node.h"

namespace synod::balancer {
namespace {

using ::synod::testing::Await;
using ::synod::testing::DelayProxy;
using ::synod::testing::FreePorts;
using ::synod::testing::Loopback;
using ::testing::HasSubstr;

// By default, gRPC honors the http_proxy environment variable even for loopback addresses.
TEST_F(ControlTest, IgnoresHttpProxyEnvironmentVariable) {
  setenv("http_proxy", "http://127.0.0.1:9", 1);
  const auto nodes = StartFakeCluster(1);
  StartWithNodes(nodes);
  EXPECT_TRUE(AwaitState("n1", BackendState::kReady)) << GetBackend(nodes[0]->address()).reason;
  control_.reset();
  unsetenv("http_proxy");
}

TEST_F(ControlTest, ReconnectsToRestartedNode) {
  auto nodes = StartFakeCluster(3);
  StartWithNodes(nodes);
  ASSERT_TRUE(AwaitState("n1", BackendState::kReady));
  ASSERT_TRUE(AwaitState("n3", BackendState::kReady));
  const auto view = FakeView(nodes, 2, 0, 0);
  const int port = nodes[2]->port();
  nodes[2].reset();
  EXPECT_TRUE(AwaitState("n3", BackendState::kConnecting));
  EXPECT_THAT(GetBackend("n3").reason,
              ::testing::MatchesRegex("cannot be reached: [ -~]+|the connection was closed"));
  EXPECT_EQ(GetBackend("n1").state, BackendState::kReady);
  nodes[2] = std::make_unique<FakeNode>(FakeNode::Services(), port);
  nodes[2]->SetView(view);
  EXPECT_TRUE(AwaitState("n3", BackendState::kReady));
}

// The WatchView stream is canceled when the node shuts down or when the balancer reconnects.
TEST_F(ControlTest, ReportsCanceledStreamAsClosedConnection) {
  auto nodes = StartFakeCluster(3);
  StartWithNodes(nodes);
  ASSERT_TRUE(AwaitState("n3", BackendState::kReady));
  nodes[2]->EndViewStreams(grpc::Status::CANCELLED);
  EXPECT_TRUE(AwaitState("n3", BackendState::kConnecting));
  EXPECT_EQ(GetBackend("n3").reason, "the connection was closed");
  EXPECT_FALSE(GetBackend("n3").is_unreachable);
}

TEST_F(ControlTest, TracksHealthStatus) {
  const auto nodes = StartFakeCluster(3);
  StartWithNodes(nodes);
  ASSERT_TRUE(AwaitState("n2", BackendState::kReady));
  nodes[1]->SetServing(false);
  EXPECT_TRUE(AwaitState("n2", BackendState::kUnhealthy));
  EXPECT_TRUE(GetBackend("n2").is_last_resort);
  nodes[1]->SetServing(true);
  EXPECT_TRUE(AwaitState("n2", BackendState::kReady));
}

TEST_F(ControlTest, ReportsBackendThatIsNotSynodNode) {
  FakeNode generic_server({.cluster = false});
  Start({generic_server.address()});
  EXPECT_TRUE(AwaitState(generic_server.address(), BackendState::kUnhealthy));
  EXPECT_THAT(GetBackend(generic_server.address()).reason, HasSubstr("--generic"));
}

TEST_F(ControlTest, GenericModeDoesNotRequireHealthService) {
  FakeNode node_with_health_service({.cluster = false});
  FakeNode node_without_health_service({.cluster = false, .health = false});
  ControlOptions options;
  options.generic = true;
  Start({node_with_health_service.address(), node_without_health_service.address()},
        std::move(options));
  EXPECT_TRUE(AwaitState(node_with_health_service.address(), BackendState::kReady));
  EXPECT_TRUE(AwaitState(node_without_health_service.address(), BackendState::kReady));
  node_with_health_service.SetServing(false);
  EXPECT_TRUE(AwaitState(node_with_health_service.address(), BackendState::kUnhealthy));
}

TEST_F(ControlTest, GenericModeDetectsStoppedServerWithoutHealthService) {
  auto node_without_health_service =
      std::make_unique<FakeNode>(FakeNode::Services{.cluster = false, .health = false});
  ControlOptions options;
  options.generic = true;
  const std::string address = node_without_health_service->address();
  Start({address}, std::move(options));
  ASSERT_TRUE(AwaitState(address, BackendState::kReady));
  node_without_health_service.reset();
  EXPECT_TRUE(AwaitState(address, BackendState::kConnecting));
}

// Simulates an unresponsive node with a TCP relay that stops forwarding data on its existing
// connections but keeps them open. The new applied slot can reach the balancer only over a new
// connection.
// Tier: full
TEST_F(ControlTest, ReconnectsToUnresponsiveNode) {
  const auto nodes = StartFakeCluster(1);
  const int port = FreePorts(1)[0];
  DelayProxy relay(port, nodes[0]->port());
  auto view = FakeView(nodes, 0, 0, 0);
  view.mutable_members(0)->set_client_urls(0, "http://" + Loopback(port));
  nodes[0]->SetView(view);
  ControlOptions options;
  options.monitor.idle_timeout = absl::Milliseconds(500);
  Start({Loopback(port)}, std::move(options));
  ASSERT_TRUE(AwaitState("n1", BackendState::kReady));
  for (const uint64_t slot : {777, 778}) {
    relay.Freeze();
    view.set_applied_slot(slot);
    nodes[0]->SetView(view);
    EXPECT_TRUE(Await(kTimeout, [&] { return GetBackend("n1").applied_slot == slot; })) << slot;
  }
}

// Tier: full
TEST_F(ControlTest, GenericModeReconnectsToUnresponsiveBackend) {
  FakeNode node({.cluster = false});
  const int port = FreePorts(1)[0];
  DelayProxy relay(port, node.port());
  ControlOptions options;
  options.generic = true;
  options.monitor.health_check.timeout = absl::Milliseconds(200);
  options.monitor.health_check.failures = 1;

  Start({Loopback(port)}, std::move(options));
  ASSERT_TRUE(AwaitState(Loopback(port), BackendState::kReady));
  // The delay also affects new connections, so the state lasts until the test has observed it.
  relay.SetDelay(absl::Milliseconds(300));
  relay.Freeze();
  EXPECT_TRUE(Await(kTimeout, [&] { return GetBackend(Loopback(port)).is_last_resort; }))
      << "a backend whose health checks time out must still be usable as a last resort";
  relay.SetDelay(absl::ZeroDuration());
  EXPECT_TRUE(AwaitState(Loopback(port), BackendState::kReady));
  node.SetServing(false);
  EXPECT_TRUE(AwaitState(Loopback(port), BackendState::kUnhealthy));
}

class CountingAuthService final : public etcdserverpb::Auth::Service {
 public:
  std::atomic<int> logins = 0;
  std::atomic<grpc::StatusCode> code = grpc::StatusCode::OK;

 private:
  grpc::Status Authenticate(grpc::ServerContext* context, const etcdserverpb::AuthenticateRequest*,
                            etcdserverpb::AuthenticateResponse* response) override {
    context->AddInitialMetadata("synod-voucher", std::to_string(++logins));
    response->set_token("token");
    return {code.load(), ""};
  }
};

class BalancerLoginTest : public ControlTest {
 protected:
  BalancerLoginTest() {
    nodes_.push_back(std::make_unique<FakeNode>(FakeNode::Services{.extra = &auth_}));
    view_ = FakeView(nodes_, 0, 0, 0);
    nodes_[0]->SetView(view_);
    ControlOptions options;
    options.monitor.access.user = "balancer";
    options.monitor.login_interval = absl::Hours(1);
    StartWithNodes(nodes_, std::move(options));
  }
  ~BalancerLoginTest() override { control_.reset(); }

  // Sends a view and waits until the balancer has received it.
  void SendView(bool is_restricted) {
    view_.clear_restriction();
    if (is_restricted) view_.mutable_restriction()->set_member_count(1);
    view_.set_applied_slot(view_.applied_slot() + 1);
    nodes_[0]->SetView(view_);
    ASSERT_TRUE(
        Await(kTimeout, [&] { return GetBackend("n1").applied_slot == view_.applied_slot(); }));
  }
  bool AwaitLogins(int count) {
    return Await(kTimeout, [&] { return auth_.logins >= count; });
  }

  CountingAuthService auth_;
  std::vector<std::unique_ptr<FakeNode>> nodes_;
  cluster::v1::View view_;
};

TEST_F(BalancerLoginTest, LogsInAgainAtOnceIfTokenStopsWorking) {
  for (int i = 1; i <= 3; ++i) {
    SendView(/*is_restricted=*/true);
    ASSERT_TRUE(AwaitLogins(i));
    SendView(/*is_restricted=*/false);
  }
}

TEST_F(BalancerLoginTest, RepeatsLoginAtOnceIfNodeIsUnavailable) {
  auth_.code = grpc::StatusCode::UNAVAILABLE;
  SendView(/*is_restricted=*/true);
  EXPECT_TRUE(AwaitLogins(3));
}

TEST_F(BalancerLoginTest, ObtainsVoucherFromUpgradedNode) {
  SendView(/*is_restricted=*/false);
  EXPECT_EQ(auth_.logins, 0);
  view_.set_issues_vouchers(true);
  SendView(/*is_restricted=*/false);
  EXPECT_TRUE(Await(kTimeout, [&] { return control_->view()->voucher == "1"; }));
}

TEST_F(BalancerLoginTest, PausesAfterWrongPassword) {
  auth_.code = grpc::StatusCode::INVALID_ARGUMENT;
  view_.set_issues_vouchers(true);
  SendView(/*is_restricted=*/false);
  ASSERT_TRUE(AwaitLogins(1));
  for (int i = 0; i < 20; ++i) SendView(/*is_restricted=*/i % 2 == 0);
  EXPECT_LE(auth_.logins, 2);  // The first view may have shortened one pause.
}

// A server that requires a token for health checks, and whose only service is not serving.
class GuardedHealthServer final : public grpc::health::v1::Health::Service {
 public:
  GuardedHealthServer() {
    server_ = grpc::ServerBuilder()
                  .AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port_)
                  .RegisterService(this)
                  .BuildAndStart();
  }
  std::string address() const { return Loopback(port_); }

  std::atomic<int> checks = 0;
  std::atomic<int> watches = 0;
  std::atomic<bool> is_unavailable = false;

 private:
  using Request = grpc::health::v1::HealthCheckRequest;
  using Response = grpc::health::v1::HealthCheckResponse;

  grpc::Status Check(grpc::ServerContext* context, const Request* request,
                     Response* response) override {
    ++checks;
    if (is_unavailable) return {grpc::StatusCode::UNAVAILABLE, "overloaded"};
    if (!context->client_metadata().contains("token"))
      return {grpc::StatusCode::UNAUTHENTICATED, "no token"};
    if (request->service() != "a.B") return {grpc::StatusCode::NOT_FOUND, "unknown service"};
    response->set_status(Response::NOT_SERVING);
    return grpc::Status::OK;
  }
  grpc::Status Watch(grpc::ServerContext*, const Request*, grpc::ServerWriter<Response>*) override {
    ++watches;
    return grpc::Status::OK;
  }

  int port_ = 0;
  std::unique_ptr<grpc::Server> server_;
};

TEST_F(ControlTest, GenericBackendThatRejectsHealthCheckIsReadyAndHasNoOpenStream) {
  GuardedHealthServer server;
  ControlOptions options;
  options.generic = true;
  Start({server.address()}, options);
  EXPECT_TRUE(AwaitState(server.address(), BackendState::kReady));
  ASSERT_TRUE(Await(kTimeout, [&] { return server.checks > 3; }));
  EXPECT_EQ(server.watches, 0) << "a stream would block the server's graceful shutdown";
  control_.reset();
}

TEST_F(ControlTest, GenericBackendStaysReadyUntilEnoughHealthChecksFail) {
  GuardedHealthServer server;
  ControlOptions options;
  options.generic = true;
  options.monitor.health_check.failures = 1'000'000;
  Start({server.address()}, options);
  ASSERT_TRUE(AwaitState(server.address(), BackendState::kReady));
  server.is_unavailable = true;
  const int earlier_checks = server.checks;
  EXPECT_TRUE(Await(kTimeout, [&] { return server.checks > earlier_checks + 3; }));
  EXPECT_EQ(GetBackend(server.address()).state, BackendState::kReady);
  control_.reset();
}

TEST_F(ControlTest, IngressWithoutRouteForHealthChecksIsReadyUnlessItsBackendIsMissing) {
  test::RawListener ingress;
  ControlOptions options;
  options.generic = true;
  options.monitor.health_check.timeout = kTimeout;
  Start({ingress.address()}, options);
  const std::unique_ptr<test::RawPeer> peer = ingress.Accept();
  ASSERT_NE(peer, nullptr);

  const auto respond_until = [&](const std::string& http_status, const std::string& reason) {
    return test::RunUntil({peer.get()}, [&] {
      for (const auto& [id, stream] : peer->streams()) {
        if (stream.ended && peer->responded_streams.insert(id).second)
          peer->Respond(id, {{":status", http_status}}, /*end=*/true);
      }
      return GetBackend(ingress.address()).reason == reason;
    });
  };
  EXPECT_TRUE(respond_until("503", "cannot be reached: HTTP status 503"));
  EXPECT_TRUE(respond_until("404", ""));
  EXPECT_EQ(GetBackend(ingress.address()).state, BackendState::kReady);
  control_.reset();
}

TEST_F(ControlTest, HealthCheckIsReconfigurable) {
  GuardedHealthServer server;
  ControlOptions options;
  options.generic = true;
  options.seeds.addresses = {server.address()};
  Start({server.address()}, options);
  const auto expect_reason = [&](const HealthCheckOptions& check, const std::string& reason) {
    options.monitor.health_check = check;
    control_->Reconfigure(options);
    EXPECT_TRUE(Await(kTimeout, [&] { return GetBackend(server.address()).reason == reason; }))
        << reason;
  };
  expect_reason({.service = "a.B", .metadata = {{"token", "t"}}}, "reports NOT_SERVING");
  expect_reason({.service = "a.C", .metadata = {{"token", "t"}}},
                "does not know the service in --health-check-service");
  expect_reason({.enabled = false}, "");
  control_.reset();
}

}  // namespace
}  // namespace synod::balancer
