// Tests for users, roles and permissions. The tests run the same commands against etcd and Synod.
// For Synod, successive commands rotate among the balancer and the nodes.
#include <filesystem>
#include <future>
#include <nlohmann/json.hpp>
#include <optional>
#include <regex>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/etcd.h"
#include "tests/e2e/support/etcdctl.h"
#include "tests/support/await.h"
#include "tests/support/process/process.h"

namespace synod::e2e {
namespace {

const char kRoot[] = "--user=root:rootpw";
const char kAlice[] = "--user=alice:alicepw";

// Marks steps that are skipped for Debian's etcd 3.4, which is more permissive than 3.6.
constexpr bool kRequiresEtcd36 = true;

struct AuthStep {
  std::vector<std::string> arguments;
  std::string input = {};
  bool requires_etcd_36 = false;
};

std::vector<AuthStep> StepsWithAuthDisabled() {
  return {
      {{"auth", "enable"}},
      {{"user", "add", "root:rootpw"}},
      {{"user", "add", "root:again"}},
      {{"user", "add", "alice:alicepw"}},
      {{"user", "add", "bob", "--interactive=false"}, "bobpw"},
      {{"user", "add", "carol", "--no-password"}},
      {{"user", "add", ":pw"}},
      {{"user", "list"}},
      {{"user", "get", "alice"}},
      {{"user", "get", "nobody"}},
      {{"role", "add", "r"}},
      {{"role", "add", "r"}},
      {{"role", "add", "empty"}},
      {{"role", "list"}},
      {{"role", "get", "r"}},
      {{"role", "get", "nothing"}},
      {{"role", "grant-permission", "r", "readwrite", "a"}},
      {{"role", "grant-permission", "r", "read", "b", "c"}},
      {{"role", "grant-permission", "r", "write", "dir/", "--prefix"}},
      {{"role", "grant-permission", "r", "read", "x", "--from-key"}},
      {{"role", "grant-permission", "r", "read", "z", "a"}, "", kRequiresEtcd36},
      {{"role", "grant-permission", "nothing", "read", "a"}},
      {{"role", "grant-permission", "r", "see", "a"}},
      {{"role", "get", "r"}},
      {{"role", "get", "r", "-w", "json"}},
      {{"user", "grant-role", "alice", "r"}},
      {{"user", "grant-role", "alice", "r"}},
      {{"user", "grant-role", "alice", "nothing"}},
      {{"user", "grant-role", "nobody", "r"}},
      {{"user", "get", "alice"}},
      {{"user", "get", "alice", "--detail"}},
      {{"user", "get", "alice", "-w", "json"}},
      {{kRoot, "put", "a", "credentials while auth is disabled"}},
      {{"auth", "enable"}},
  };
}

std::vector<AuthStep> StepsWithAuthEnabled() {
  return {
      {{"put", "a", "1"}},
      {{"get", "a"}},
      {{"get", "a", "--consistency=s"}},
      {{"member", "list"}, "", kRequiresEtcd36},
      {{"user", "list"}},
      {{kRoot, "put", "a", "1"}},
      {{kRoot, "put", "c", "1"}},
      {{kRoot, "get", "", "--prefix", "-w", "json"}},
      {{kRoot, "role", "get", "root"}, "", kRequiresEtcd36},
      {{kAlice, "put", "a", "2", "--prev-kv"}},
      {{kAlice, "get", "a"}},
      {{kAlice, "get", "b"}},
      {{kAlice, "put", "b", "1"}},
      {{kAlice, "get", "b", "c"}},
      {{kAlice, "get", "a", "c"}},
      {{kAlice, "get", "b", "c0"}},
      {{kAlice, "put", "dir/1", "1"}},
      {{kAlice, "put", "dir/1", "1", "--prev-kv"}},
      {{kAlice, "get", "dir/1"}},
      {{kAlice, "get", "dir/", "--prefix"}},
      {{kAlice, "get", "x", "--from-key"}},
      {{kAlice, "get", "w", "--from-key"}},
      {{kAlice, "get", "", "--prefix"}},
      {{kAlice, "del", "dir/", "--prefix", "--prev-kv"}},
      {{kAlice, "del", "dir/", "--prefix"}},
      {{kAlice, "del", "dir/", "--from-key"}},
      {{kAlice, "txn"}, "value(\"a\") = \"2\"\n\nput a 3\nget b\n\nput dir/2 1\n\n"},
      {{kAlice, "txn"}, "value(\"c\") = \"1\"\n\nput a 4\n\n\n"},
      {{kAlice, "txn"}, "value(\"a\") = \"3\"\n\nget a\n\nput c 1\n\n"},
      {{kAlice, "txn"}, "value(\"a\") = \"3\"\n\nget a\n\nget c\n\n"},
      {{kAlice, "compaction", "2"}, "", kRequiresEtcd36},
      {{kAlice, "alarm", "disarm"}},
      {{kAlice, "user", "get", "alice"}},
      {{kAlice, "user", "get", "bob"}},
      {{kAlice, "user", "list"}},
      {{kAlice, "role", "get", "r"}},
      {{kAlice, "role", "get", "empty"}},
      {{kAlice, "role", "add", "mine"}},
      {{kAlice, "user", "add", "eve:pw"}},
      {{kAlice, "user", "passwd", "alice", "--interactive=false"}, "new"},
      {{kAlice, "auth", "disable"}},
      {{"--user=alice:wrong", "get", "a"}},
      {{"--user=nobody:pw", "get", "a"}},
      {{"--user=carol:pw", "get", "a"}},
      {{"--user=bob:bobpw", "get", "a"}},
      {{"--user=bob", "--password=bobpw", "get", "a"}},
      {{kRoot, "user", "passwd", "alice", "--interactive=false"}, "new"},
      {{kAlice, "get", "a"}},
      {{"--user=alice:new", "get", "a"}},
      {{kRoot, "role", "revoke-permission", "r", "a"}},
      {{kRoot, "role", "revoke-permission", "r", "a"}},
      {{kRoot, "role", "revoke-permission", "r", "b", "c"}},
      {{kRoot, "role", "revoke-permission", "r", "dir/", "--prefix"}},
      {{kRoot, "role", "get", "r"}},
      {{"--user=alice:new", "get", "a"}},
      {{kRoot, "user", "revoke-role", "alice", "r"}},
      {{kRoot, "user", "revoke-role", "alice", "r"}},
      {{kRoot, "user", "grant-role", "alice", "r"}},
      {{kRoot, "role", "delete", "r"}},
      {{kRoot, "role", "delete", "r"}},
      {{kRoot, "user", "get", "alice"}},
      {{kRoot, "user", "delete", "alice"}},
      {{kRoot, "user", "delete", "alice"}},
      {{kRoot, "user", "revoke-role", "root", "root"}},
      {{kRoot, "role", "delete", "root"}},
      {{kRoot, "user", "delete", "root"}},
      {{"auth", "disable"}},
      {{kRoot, "auth", "enable"}},
      {{kRoot, "auth", "disable"}},
      {{"auth", "disable"}},
      {{"get", "a", "-w", "json"}},
      {{"user", "delete", "root"}},
  };
}

class AuthTest : public ::testing::TestWithParam<EtcdRelease> {
 protected:
  void SetUp() override {
    if (GetParam().etcd.empty()) GTEST_SKIP() << GetParam().name << " etcd is missing";
    const std::vector<std::string> fast_bcrypt_flags = {"--bcrypt-cost=4"};
    etcd_.emplace(EtcdOptions{.program = GetParam().etcd, .flags = fast_bcrypt_flags});
    cluster_.emplace(ClusterOptions{.node_flags = fast_bcrypt_flags});
    ASSERT_TRUE(etcd_->AwaitServing());
  }

  // Runs every step against both etcd and Synod and expects the same output. `run_synod` runs one
  // step against Synod. Text that matches `ignored_pattern` is removed from etcd's output before
  // the comparison. The default pattern removes nothing.
  template <class RunSynod>
  void ExpectSameOutputAsEtcd(RunSynod run_synod, const std::string& ignored_pattern = "$^") {
    for (const auto& steps : {StepsWithAuthDisabled(), StepsWithAuthEnabled()}) {
      for (const auto& [arguments, input, requires_etcd_36] : steps) {
        if (requires_etcd_36 && GetParam().is_older_than_v3_6) continue;
        const Step step{arguments, input};
        auto expected = std::async(std::launch::async, [this, &step] {
          return RunStepAsText(GetParam().etcdctl, etcd_->address(), step);
        });
        EXPECT_EQ(run_synod(step),
                  std::regex_replace(expected.get(), std::regex(ignored_pattern), ""))
            << absl::StrJoin(step.arguments, " ") << "\n"
            << step.input;
      }
    }
  }

  std::optional<Etcd> etcd_;
  std::optional<Cluster> cluster_;
};

// Tier: clients
TEST_P(AuthTest, MatchesEtcdOnEveryNodeAndThroughBalancer) {
  size_t call_count = 0;
  ExpectSameOutputAsEtcd([&](const Step& step) {
    const int node = static_cast<int>(call_count++ % 4);
    return RunStepAsText(GetParam().etcdctl,
                         node == 0 ? cluster_->balancer_address() : cluster_->node_address(node),
                         step);
  });
}

INSTANTIATE_TEST_SUITE_P(With, AuthTest, ::testing::Values(DebianEtcd(), NewestEtcd()),
                         ::testing::PrintToStringParamName());

// Compares the output of synodctl with that of the newest etcdctl.
class SynodctlAuthTest : public AuthTest {};

// Tier: clients
TEST_P(SynodctlAuthTest, OutputMatchesEtcdctl) {
  // etcdctl prints this prefix for errors that etcd's client library does not recognize.
  const std::string ignored_pattern = "rpc error: code = \\w+ desc = ";
  ExpectSameOutputAsEtcd(
      [&](const Step& step) {
        return RunStepAsText(Program("synodctl"), cluster_->balancer_address(), step);
      },
      ignored_pattern);
}

INSTANTIATE_TEST_SUITE_P(With, SynodctlAuthTest, ::testing::Values(NewestEtcd()),
                         ::testing::PrintToStringParamName());

// Tier: default
TEST(TokenTest, SurvivesRestartAndStateLoss) {
  Cluster cluster({.node_flags = {"--bcrypt-cost=4"}});
  for (const Step& step : {Step{{"user", "add", "root:pw"}, ""}, Step{{"auth", "enable"}, ""}}) {
    ASSERT_EQ(RunStep(Program("synodctl"), cluster.balancer_address(), step).exit_code, 0);
  }
  const auto post = [](const std::string& url, const char* body, const std::string& token) {
    return testing::RunToCompletion({.argv = {"curl", "-sf", "--noproxy", "*", url, "-d", body,
                                              "-H", "Authorization: " + token}},
                                    absl::Seconds(20));
  };
  const auto auth_result = post(cluster.balancer_address() + "/v3/auth/authenticate",
                                R"({"name":"root","password":"pw"})", "");
  const std::string token = nlohmann::json::parse(auth_result.output).at("token");
  for (int node = 1; node <= cluster.size(); ++node) cluster.KillNode(node);
  ASSERT_GT(std::filesystem::remove_all(cluster.data_dir(2) + "/state"), 0u);
  for (int node = 1; node <= cluster.size(); ++node) cluster.StartNode(node);
  for (const std::string& address : cluster.endpoints()) {
    const auto can_read_with = [&](const std::string& credential) {
      return post(address + "/v3/kv/range", R"({"key":"YQ=="})", credential).exit_code == 0;
    };
    EXPECT_TRUE(testing::Await(absl::Seconds(30), [&] { return can_read_with(token); })) << address;
    EXPECT_FALSE(can_read_with("x" + token));
  }
}

TEST(SecretsTest, PasswordNeverAppearsInLogsDataOrCoreDumps) {
  const std::string password = "a-canary-of-a-password";
  Cluster cluster({.node_flags = {"--bcrypt-cost=4", "--log-level=debug"}});
  const auto run = [&](std::vector<std::string> arguments) {
    return RunStep(Program("synodctl"), cluster.balancer_address(), {arguments, ""}).exit_code;
  };
  ASSERT_EQ(run({"user", "add", "root:" + password}), 0);
  ASSERT_EQ(run({"auth", "enable"}), 0);
  ASSERT_EQ(run({"--user=root:" + password, "put", "a", "a-harmless-value"}), 0);
  ASSERT_NE(run({"--user=root:wrong-" + password, "get", "a"}), 0);
  const auto files_containing = [&](const std::string& text) {
    return testing::RunToCompletion({.argv = {"grep", "-rlaF", text, cluster.data_dir(1) + "/.."}},
                                    absl::Minutes(1))
        .output;
  };
  EXPECT_NE(files_containing("a-harmless-value"), "");
  for (const char* caller : {"success user=root", "denied"}) {
    const std::string record =
        absl::StrCat("audit action=Authenticate outcome=", caller, " client=127.0.0.1");
    EXPECT_TRUE(testing::Await(absl::Seconds(10), [&] {
      return !files_containing(record).empty();
    })) << record;
  }
  EXPECT_EQ(files_containing(password), "");
  for (const pid_t pid : {cluster.process(1).pid(), cluster.balancer().pid()}) {
    EXPECT_EQ(testing::ReadFile(absl::StrCat("/proc/", pid, "/coredump_filter")), "00000000\n");
  }
}

}  // namespace
}  // namespace synod::e2e
