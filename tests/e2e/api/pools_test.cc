// Tests a balancer with two pools: a Synod cluster, and a service that registers in that cluster.
#include <csignal>
#include <nlohmann/json.hpp>
#include <set>
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/http2/grpc_echo.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

class PoolsTest : public ::testing::Test {
 protected:
  explicit PoolsTest(const std::string& routes = "[{name: [{service: test.Echo}], pool: echo}]") {
    testing::WriteFile(cluster_.balancer_config_path(),
                       "pools: {echo: {backends: 'etcd:///services/echo', health-check: false}}\n"
                       "routes: " +
                           routes);
    cluster_.balancer().Signal(SIGHUP);
  }

  void Register(const std::string& address, int64_t lease, int64_t ttl = 600) {
    ASSERT_TRUE(client_.LeaseGrant(lease, ttl, kTimeout).ok());
    etcdserverpb::PutRequest put;
    put.set_key("services/echo/" + address);
    put.set_value(absl::StrCat(R"({"Op":0,"Addr":")", address, R"(","Metadata":null})"));
    put.set_lease(lease);
    ASSERT_TRUE(client_.Call(&etcdserverpb::KV::Stub::Put, put, {kTimeout}).ok());
  }

  std::string Get(const std::string& path) {
    return testing::HttpGet(cluster_.admin_address(), path).body;
  }

  bool AwaitBackends(const std::set<std::string>& expected) {
    return testing::Await(kTimeout, [&] {
      const auto state = nlohmann::json::parse(Get("/state?pool=echo"), nullptr, false);
      if (!state.is_object()) return false;
      std::set<std::string> addresses;
      for (const auto& backend : state["backends"])
        addresses.insert(backend["address"].get<std::string>());
      return addresses == expected;
    });
  }

  std::shared_ptr<grpc::Channel> Connect() {
    const Credentials files = cluster_.endpoint().credentials;
    return grpc::CreateChannel(
        cluster_.balancer_address(),
        grpc::SslCredentials({testing::ReadFile(files.ca_file), testing::ReadFile(files.key_file),
                              testing::ReadFile(files.cert_file)}));
  }

  // Calls the echo service, and returns the client certificate that the backend was told about.
  std::string CallEcho() {
    test::EchoClient client(Connect());
    grpc::ClientContext context;
    context.AddMetadata("x-forwarded-client-cert", "forged");
    std::string response;
    EXPECT_EQ(CodeAndMessage(client.Unary("/test.Echo/Unary", "hello", &response, &context)), "0 ");
    std::string identity;
    for (const auto& [key, value] : context.GetServerInitialMetadata()) {
      if (key == "echo-x-forwarded-client-cert") identity.append(value.data(), value.size());
    }
    return identity;
  }

  std::string RunLb(std::vector<std::string> arguments) {
    const Credentials root = cluster_.endpoint().credentials;
    arguments.insert(arguments.begin(),
                     {Program("synodctl"), "--admin=" + cluster_.admin_grpc_address(),
                      absl::StrCat("--user=", root.user, ":", root.password), "lb"});
    const testing::ProcessResult result = testing::RunToCompletion({arguments}, kTimeout);
    return result.output + result.error;
  }

  test::EchoServer first_;
  test::EchoServer second_;
  Cluster cluster_{{.nodes = 1, .security = kTlsAndExpiringTokens}};
  Client client_{cluster_.endpoint(1)};
};

// Tier: default
TEST_F(PoolsTest, FollowsRegistryAndKeepsBackendsDuringOutage) {
  ASSERT_TRUE(client_.Put("services/echo/invalid", "[1]", kTimeout).ok());
  ASSERT_TRUE(client_.Put("services/echoes/other", R"({"Addr":"127.0.0.1:1"})", kTimeout).ok());
  Register(first_.address(), 1);
  ASSERT_TRUE(AwaitBackends({first_.address()}));

  cluster_.KillNode(1);
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return absl::StrContains(Get("/state?pool=echo"), "discovery_failing"); }));
  CallEcho();

  cluster_.StartNode(1);
  ASSERT_TRUE(cluster_.AwaitServing(kTimeout));
  Register(second_.address(), 2);
  ASSERT_TRUE(AwaitBackends({first_.address(), second_.address()}));
  ASSERT_TRUE(client_.LeaseRevoke(1, kTimeout).ok());
  ASSERT_TRUE(AwaitBackends({second_.address()}));
  CallEcho();
}

TEST_F(PoolsTest, TakesWeightZoneAndDrainFromRegistrations) {
  const auto describe_second = [&] {
    const auto state = nlohmann::json::parse(Get("/state?pool=echo"), nullptr, false);
    for (const auto& backend : state.is_object() ? state["backends"] : nlohmann::json::array()) {
      if (backend["address"] == second_.address())
        return absl::StrCat(backend.value("weight", 0), backend.value("zone", ""),
                            backend.value("state", ""));
    }
    return std::string();
  };
  const std::string value = absl::StrCat(R"({"Addr":")", second_.address(), R"(","Metadata":)");
  ASSERT_TRUE(
      client_.Put("services/echo/2", value + R"({"weight":7,"zone":"z","drain":true}})", kTimeout)
          .ok());
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return describe_second() == "7zdraining"; }));
  EXPECT_THAT(RunLb({"undrain", second_.address()}), HasSubstr("drained by its registration"));

  // The second put shows when the balancer has seen the first.
  ASSERT_TRUE(client_.Put("services/echo/2", value + R"({"weight":"x"}})", kTimeout).ok());
  ASSERT_TRUE(client_.Put("services/echo/1", first_.address(), kTimeout).ok());
  ASSERT_TRUE(AwaitBackends({first_.address(), second_.address()}));
  EXPECT_EQ(describe_second(), "7zdraining");
  EXPECT_THAT(RunLb({"status"}), HasSubstr("services/echo/2: Metadata.weight must be an integer"));

  ASSERT_TRUE(
      client_.Put("services/echo/2", value + R"({"weight":0.5,"drain":false}})", kTimeout).ok());
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return describe_second() == "7zready"; }));
}

TEST_F(PoolsTest, FollowsRegistrationsOfKratosGoMicroAndKitex) {
  for (const auto& [key, value] :
       {std::pair("kratos", R"({"endpoints":["http://127.0.0.1:9","grpc://127.0.0.1:1"]})"),
        std::pair("micro", R"({"endpoints":[],"nodes":[{"address":"127.0.0.1:2"}]})"),
        std::pair("kitex", R"({"network":"tcp","address":"127.0.0.1:3","weight":10})")}) {
    ASSERT_TRUE(client_.Put(absl::StrCat("services/echo/", key), value, kTimeout).ok());
  }
  EXPECT_TRUE(AwaitBackends({"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}));
}

TEST_F(PoolsTest, KeepsBackendWhoseLeaseExpiresAfterOutage) {
  Register(first_.address(), 1, /*ttl=*/4);
  ASSERT_TRUE(AwaitBackends({first_.address()}));
  cluster_.KillNode(1);
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return Get("/metrics").contains(R"(synod_balancer_discovery_failing{pool="echo"} 1)");
  }));

  cluster_.StartNode(1);
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return Get("/metrics").contains(R"(synod_balancer_registrations_expired{pool="echo"} 1)");
  })) << Get("/state?pool=echo");
  EXPECT_THAT(RunLb({"status"}), HasSubstr("1 registration expired after an outage"));
  CallEcho();

  Register(second_.address(), 2);
  EXPECT_TRUE(AwaitBackends({second_.address()}));
}

TEST_F(PoolsTest, ShowsDeregisteredBackendWhileItHasOpenStream) {
  Register(first_.address(), 1);
  ASSERT_TRUE(AwaitBackends({first_.address()}));
  CallEcho();
  test::EchoClient client(Connect());
  test::EchoClient::Chat chat(&client, "/test.Echo/Chat");
  std::string message;
  ASSERT_TRUE(chat.Write("hello") && chat.Read(&message));

  ASSERT_TRUE(client_.LeaseRevoke(1, kTimeout).ok());
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return RunLb({"status"}).contains("no backend is registered"); }));
  EXPECT_THAT(RunLb({"status"}), ::testing::ContainsRegex(first_.address() + " +draining +1 "));

  ASSERT_TRUE(chat.WritesDone());
  EXPECT_TRUE(chat.Finish().ok());
  EXPECT_TRUE(AwaitBackends({}));
}

TEST_F(PoolsTest, FollowsManyPrefixesOfOneStoreAcrossReload) {
  constexpr int kPoolCount = 200;
  std::string pools = "echo: {backends: 'etcd:///services/echo', health-check: false}";
  for (int i = 0; i < kPoolCount; ++i)
    absl::StrAppend(&pools, ", p", i, ": {backends: 'etcd:///p", i, "', health-check: false}");
  const auto has_pools = [&] { return Get("/state?pool=p0").starts_with("{"); };
  testing::WriteFile(cluster_.balancer_config_path(), "pools: {" + pools + "}");
  cluster_.balancer().Signal(SIGHUP);
  ASSERT_TRUE(testing::Await(kTimeout, has_pools));

  // Listing all prefixes in turn would take longer than the timeout, so this needs the watchers.
  for (int i = 0; i < kPoolCount; ++i)
    ASSERT_TRUE(client_.Put(absl::StrCat("p", i, "/a"), first_.address(), kTimeout).ok());
  ASSERT_TRUE(testing::Await(absl::Seconds(30), [&] {
    return Get("/readyz") == absl::StrCat("ok: ", kPoolCount + 1, " backends available\n");
  }));

  testing::WriteFile(cluster_.balancer_config_path(),
                     "pools: {" + pools.substr(0, pools.find(", p0")) + "}");
  cluster_.balancer().Signal(SIGHUP);
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return !has_pools(); }));
  Register(second_.address(), 1);
  EXPECT_TRUE(AwaitBackends({second_.address()}));
}

TEST_F(PoolsTest, UndrainsBackendThatHasDeregistered) {
  Register(first_.address(), 1);
  ASSERT_TRUE(AwaitBackends({first_.address()}));
  EXPECT_THAT(RunLb({"drain", first_.address()}), HasSubstr("draining"));
  ASSERT_TRUE(client_.LeaseRevoke(1, kTimeout).ok());
  ASSERT_TRUE(AwaitBackends({}));
  RunLb({"undrain", first_.address()});
  Register(first_.address(), 2);
  ASSERT_TRUE(AwaitBackends({first_.address()}));
  EXPECT_THAT(RunLb({"status"}), ::testing::Not(HasSubstr("draining")));
}

TEST_F(PoolsTest, BackendLearnsVerifiedIdentityOfCaller) {
  Register(first_.address(), 1);
  ASSERT_TRUE(AwaitBackends({first_.address()}));
  EXPECT_THAT(CallEcho(),
              ::testing::AllOf(::testing::ContainsRegex("^Hash=[0-9a-f]{64};Subject=\"CN="),
                               ::testing::Not(HasSubstr("forged"))));
}

TEST_F(PoolsTest, AdministersEachPool) {
  Register(first_.address(), 1);
  ASSERT_TRUE(AwaitBackends({first_.address()}));
  EXPECT_THAT(RunLb({"policy", "random", "--pool=echo"}), HasSubstr("pool echo\npolicy random"));
  EXPECT_THAT(RunLb({"drain", first_.address()}), HasSubstr("draining"));
  EXPECT_THAT(RunLb({"status"}), ::testing::ContainsRegex("pool default.*performance.*pool echo"));
  EXPECT_THAT(RunLb({"status", "--pool=x"}), HasSubstr("valid pools: default, echo"));
  EXPECT_THAT(
      testing::RunToCompletion(cluster_.CtlCommand(Program("synodctl"), 0, {"doctor"}), kTimeout)
          .output,
      HasSubstr("Critical: no backend in rotation"));
  EXPECT_THAT(Get("/metrics"), HasSubstr("synod_balancer_verdict{pool=\"echo\"} 3"));
}

TEST(RegistryWithoutQuorumTest, NewBalancerReadsSurvivorAndIsNotReadyBefore) {
  Cluster cluster({.nodes = 3});
  const test::EchoServer server;
  Client client(cluster.balancer_address());
  ASSERT_TRUE(client.Put("services/echo/a", server.address(), kTimeout).ok());
  ASSERT_TRUE(Client(cluster.node_address(1)).Put("barrier", "", kTimeout).ok());
  cluster.KillBalancer();
  cluster.KillNode(2);
  cluster.KillNode(3);
  testing::WriteFile(cluster.balancer_config_path(),
                     "pools: {echo: {backends: 'etcd:///services/echo', health-check: false}}\n"
                     "routes: [{name: [{service: test.Echo}], pool: echo, waitForReady: false}]");
  cluster.StartBalancer();
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return testing::HttpGet(cluster.admin_address(), "/readyz").status == 200;
  }));
  EXPECT_THAT(testing::HttpGet(cluster.admin_address(), "/state?pool=echo").body,
              HasSubstr(server.address()));
}

// The cluster is only the registry, and the registered backends receive all calls.
class CatchAllPoolTest : public PoolsTest {
 protected:
  CatchAllPoolTest() : PoolsTest("[{pool: echo}]") {}

  void UseBackend(const std::string& address) {
    Register(address, 1);
    ASSERT_TRUE(AwaitBackends({address}));
    // The routes take effect after the pool has appeared.
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      Call("/test.Echo/Unary");
      return BackendCalls() > 0;
    }));
  }

  int64_t BackendCalls() {
    return nlohmann::json::parse(Get("/state?pool=echo"))["backends"][0]["calls_total"];
  }

  grpc::Status Call(const std::string& path) {
    grpc::ClientContext context;
    context.AddMetadata("via", "1.1 decoy");
    std::string response;
    return test::EchoClient(Connect()).Unary(path, "", &response, &context);
  }
};

// Tier: default
TEST_F(CatchAllPoolTest, DoesNotReceiveCallsToCluster) {
  UseBackend(first_.address());
  EXPECT_EQ(CodeAndMessage(Call("/etcdserverpb.Maintenance/Status")),
            "12 synod-balancer: no route for /etcdserverpb.Maintenance/Status");
  EXPECT_EQ(CodeAndMessage(Call("/etcdserverpb.KV/Future")),
            "12 synod-balancer: no route for /etcdserverpb.KV/Future");
  EXPECT_EQ(CodeAndMessage(Call("//v3/kv/range")), "12 synod-balancer: no route for //v3/kv/range");
  const int64_t calls = BackendCalls();
  EXPECT_EQ(CodeAndMessage(Call("/grpc.health.v1.Health/Check")), "0 ");
  EXPECT_EQ(BackendCalls(), calls);
}

// Tier: default
TEST_F(CatchAllPoolTest, DoesNotExposeAdminService) {
  UseBackend(cluster_.admin_grpc_address());
  EXPECT_EQ(Call("/synod.balancer.v1.Admin/GetState").error_code(), grpc::UNIMPLEMENTED);
  EXPECT_EQ(Call("/grpc.channelz.v1.Channelz/GetServers").error_code(), grpc::PERMISSION_DENIED);
}

// Tier: default
TEST_F(CatchAllPoolTest, DoesNotExposeConsole) {
  UseBackend(cluster_.admin_address());
  // The console itself would respond with status 405, which gRPC reports as UNKNOWN.
  EXPECT_EQ(Call("/control/unknown").error_code(), grpc::PERMISSION_DENIED);
}

}  // namespace
}  // namespace synod::e2e
