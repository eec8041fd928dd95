// Tests that running nodes and balancers do not expose data to anonymous clients, web pages or
// other local users.
#include <csignal>
#include <filesystem>
#include <string>
#include <system_error>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/process.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::Not;

constexpr char kRootUserFlag[] = "--user=root:pw";
constexpr char kRequestBody[] = R"({"key":"aw==","serializable":true})";

testing::ProcessResult RunSynodctl(const std::string& endpoint,
                                   std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), {Program("synodctl"), "--endpoints=" + endpoint});
  return testing::RunToCompletion({.argv = arguments}, kTimeout);
}

// Returns the response's headers and body, followed by its status code.
std::string Curl(const std::string& address, const std::string& path,
                 std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), {"curl", "-si", "--noproxy", "*", "-w", "%{http_code}",
                                       absl::StrCat("http://", address, path)});
  return testing::RunToCompletion({.argv = arguments}, kTimeout).output;
}

void EnableAuth(const std::string& endpoint) {
  ASSERT_EQ(RunSynodctl(endpoint, {"user", "add", "root:pw"}).exit_code, 0);
  ASSERT_EQ(RunSynodctl(endpoint, {"user", "grant-role", "root", "root"}).exit_code, 0);
  ASSERT_EQ(RunSynodctl(endpoint, {"auth", "enable"}).exit_code, 0);
}

TEST(ExposureTest, RestartedMemberRejectsRequestsIfAuthWasEnabledWhileItWasDown) {
  Cluster cluster({});
  const std::string member_address = cluster.node_address(3);
  ASSERT_EQ(RunSynodctl(member_address, {"put", "k", "secret"}).exit_code, 0);
  cluster.process(3).Signal(SIGTERM);
  ASSERT_EQ(cluster.process(3).WaitForExit(kTimeout), 0);
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
  ASSERT_NO_FATAL_FAILURE(EnableAuth(cluster.node_address(1)));
  cluster.KillNode(1);
  cluster.KillNode(2);

  cluster.StartNode(3);
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return testing::HttpGet(member_address, "/livez").status == 200; }));
  EXPECT_THAT(Curl(member_address, "/v3/kv/range", {"-d", kRequestBody}), EndsWith("503"));
  EXPECT_THAT(Curl(member_address, "/v3/cluster/member/list", {"-d", "{}"}), EndsWith("503"));
  EXPECT_THAT(Curl(member_address, "/v3/maintenance/status", {"-d", "{}"}), EndsWith("503"));
  EXPECT_THAT(Curl(member_address, "/readyz", {}), EndsWith("503"));
  EXPECT_THAT(RunSynodctl(member_address, {"doctor"}).output, HasSubstr("has not caught up"));

  cluster.StartNode(1);
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return RunSynodctl(member_address, {kRootUserFlag, "get", "k"}).exit_code == 0;
  }));
  EXPECT_THAT(Curl(member_address, "/v3/kv/range", {"-d", kRequestBody}),
              HasSubstr("user name is empty"));
}

TEST(ExposureTest, BalancerWorksWhenAuthHidesMemberAddresses) {
  Cluster cluster({});
  ASSERT_NO_FATAL_FAILURE(EnableAuth(cluster.node_address(1)));
  const std::vector<std::string> status_arguments = {"paxos", "status", "-w", "json"};
  EXPECT_THAT(RunSynodctl(cluster.node_address(1), status_arguments).output,
              Not(HasSubstr("127.0.0.1")));
  EXPECT_THAT(
      RunSynodctl(cluster.node_address(1), {kRootUserFlag, "paxos", "status", "-w", "json"}).output,
      HasSubstr(cluster.peer_address(2)));

  cluster.KillBalancer();
  cluster.StartBalancer();
  EXPECT_TRUE(cluster.AwaitAllReady(kTimeout));
  EXPECT_EQ(RunSynodctl(cluster.balancer_address(), {kRootUserFlag, "put", "k", "v"}).exit_code, 0);
  EXPECT_THAT(RunSynodctl(cluster.balancer_address(), status_arguments).output,
              Not(HasSubstr("127.0.0.1")));

  // A balancer that has credentials can discover all members from the address of a single backend.
  const std::vector<int> ports = testing::FreePorts(3);
  const testing::TempDir directory;
  const testing::Process second_balancer(
      {.argv = {Program("synod-balancer"), "--backends=" + cluster.node_address(1),
                "--backend-user=root:pw", "--listen=" + testing::Loopback(ports[0]),
                "--admin-listen=" + testing::Loopback(ports[1]),
                "--admin-grpc-listen=" + testing::Loopback(ports[2])}},
      directory / "balancer.log");
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    const std::string state = testing::HttpGet(testing::Loopback(ports[1]), "/state").body;
    return absl::StrContains(state, cluster.node_address(3));
  }));
}

// Tier: default
TEST(ExposureTest, GatewayRejectsCrossOriginRequests) {
  const Cluster cluster({.nodes = 1});
  for (const std::string& address : cluster.endpoints()) {
    EXPECT_THAT(Curl(address, "/v3/kv/put",
                     {"-d", kRequestBody, "-H", "Content-Type: text/plain", "-H",
                      "Origin: http://evil.test"}),
                EndsWith("403"));
    const std::string range_response = Curl(address, "/v3/kv/range", {"-d", kRequestBody});
    EXPECT_THAT(range_response, EndsWith("200"));
    EXPECT_THAT(range_response, Not(HasSubstr("kvs")));
  }
}

// Tier: default
TEST(ExposureTest, HttpPortsRejectDnsRebinding) {
  const Cluster cluster({.nodes = 1, .balancer_flags = {"--host-whitelist=*,listed.test"}});
  const auto put = [](const std::string& address, const std::string& host) {
    return Curl(address, "/v3/kv/put",
                {"-d", kRequestBody, "-H", "Host: " + host, "-H", "Origin: http://" + host});
  };
  for (const std::string& address : cluster.endpoints())
    EXPECT_THAT(put(address, "site.test:2379"), EndsWith("421"));
  EXPECT_THAT(Curl(cluster.balancer_address(), "/v3/kv/range", {"-d", kRequestBody}),
              Not(HasSubstr("kvs")));
  EXPECT_THAT(put(cluster.balancer_address(), "listed.test:2379"), EndsWith("200"));

  for (const std::string& address : {cluster.balancer_address(), cluster.admin_address(),
                                     cluster.node_address(1), cluster.metrics_address(1)}) {
    EXPECT_THAT(Curl(address, "/metrics", {"-H", "Host: site.test"}), EndsWith("200"));
    EXPECT_THAT(Curl(address, "/metrics", {"-H", "Host: site.test", "-H", "Accept-Language: en"}),
                EndsWith("421"));
  }
}

TEST(ExposureTest, HostAndOriginAllowlistsApplyThroughBalancer) {
  const Cluster cluster(
      {.nodes = 1, .node_flags = {"--host-whitelist=good.test", "--cors=http://ui.test"}});
  for (const std::string& address : cluster.endpoints()) {
    EXPECT_THAT(Curl(address, "/v3/kv/put", {"-d", kRequestBody, "-H", "Host: evil.test"}),
                EndsWith("421"));
    for (const char* method : {"OPTIONS", "POST"}) {
      const std::string response = Curl(address, "/v3/kv/put",
                                        {"-X", method, "-d", kRequestBody, "-H",
                                         "Host: good.test:2379", "-H", "Origin: http://ui.test"});
      EXPECT_THAT(response, EndsWith("200"));
      EXPECT_THAT(response, HasSubstr("access-control-allow-origin: http://ui.test"));
    }
  }
  EXPECT_THAT(Curl(cluster.node_address(1), "/metrics", {"-H", "Host: evil.test"}),
              EndsWith("421"));
}

void ExpectOwnerOnlyPermissions(const fs::path& path) {
  std::error_code error;  // The running node may delete a file at any time.
  const fs::file_status status = fs::status(path, error);
  if (error) return;
  EXPECT_EQ(static_cast<int>(status.permissions()), fs::is_directory(status) ? 0700 : 0600) << path;
  if (!fs::is_directory(status)) return;
  for (const auto& entry : fs::directory_iterator(path, error))
    ExpectOwnerOnlyPermissions(entry.path());
}

TEST(ExposureTest, DataAndBackupsHaveOwnerOnlyPermissions) {
  const Cluster cluster({.nodes = 1});
  const testing::TempDir directory;
  testing::WriteFile(directory / "backup.part", "left by an earlier attempt");
  ASSERT_EQ(
      RunSynodctl(cluster.node_address(1), {"snapshot", "save", directory / "backup"}).exit_code,
      0);
  ASSERT_EQ(RunSynodctl(cluster.node_address(1), {"snapshot", "restore", directory / "backup",
                                                  "--data-dir=" + directory / "restored"})
                .exit_code,
            0);
  for (const std::string& path :
       {cluster.data_dir(1), directory / "backup", directory / "restored"}) {
    ASSERT_TRUE(fs::exists(path));
    ExpectOwnerOnlyPermissions(path);
  }
}

}  // namespace
}  // namespace synod::e2e
