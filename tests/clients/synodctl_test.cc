// Runs synodctl against a real cluster, for the behavior that has no counterpart in etcdctl.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <csignal>
#include <nlohmann/json.hpp>
#include <set>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

using nlohmann::json;
using ::testing::HasSubstr;

constexpr absl::Duration kCommandTimeout = absl::Seconds(60);

testing::Command SynodctlCommand(const Cluster& cluster, const std::string& line) {
  testing::Command command =
      cluster.CtlCommand(Program("synodctl"), 0, absl::StrSplit(line, ' ', absl::SkipEmpty()));
  command.environment["SYNODCTL_ADMIN"] = "http://" + cluster.admin_grpc_address();
  return command;
}

testing::ProcessResult RunLine(const Cluster& cluster, const std::string& line) {
  return testing::RunToCompletion(SynodctlCommand(cluster, line), kCommandTimeout);
}

// Runs commands with -w json and tracks which commands of the command tree have been run.
class SynodctlJsonTest : public ::testing::Test {
 protected:
  void AddUntested(const json& help) {
    if (help.at("runnable") == true) untested_.insert(help.at("name").get<std::string>());
    for (const json& subcommand : help.at("commands")) AddUntested(subcommand);
  }

  testing::Command Prepare(const std::string& name, const std::string& arguments) {
    untested_.erase("synodctl " + name);
    return SynodctlCommand(cluster_, absl::StrCat("-w json ", name, " ", arguments));
  }

  static json ParseOutput(const std::string& name, const std::string& output) {
    json value = json::parse(output, nullptr, /*allow_exceptions=*/false);
    EXPECT_TRUE(value.is_structured()) << name << " printed: " << output;
    return value;
  }

  json Check(const std::string& name, const std::string& arguments = "",
             const std::string& input = "") {
    testing::Command command = Prepare(name, arguments);
    command.input = input;
    const testing::ProcessResult result = testing::RunToCompletion(command, kCommandTimeout);
    // On a busy machine, doctor may find a slow disk.
    EXPECT_TRUE(result.exit_code == 0 || name == "doctor") << name << ": " << result.error;
    return ParseOutput(name, result.output);
  }

  // For a command that the cluster rejects until its members have been connected for a while.
  json CheckEventually(const std::string& name, const std::string& arguments) {
    testing::ProcessResult result;
    EXPECT_TRUE(testing::Await(kCommandTimeout,
                               [&] {
                                 result = testing::RunToCompletion(Prepare(name, arguments),
                                                                   kCommandTimeout);
                                 return result.exit_code == 0;
                               }))
        << name << ": " << result.error;
    return ParseOutput(name, result.output);
  }

  // For a command that runs until it is interrupted.
  void CheckFirstLine(const std::string& name, const std::string& arguments) {
    const testing::Process process(Prepare(name, arguments), dir_ / name);
    std::string output;
    EXPECT_TRUE(testing::Await(kCommandTimeout, [&] {
      output = testing::ReadFile(dir_ / name);
      return absl::StrContains(output, '\n');
    }));
    ParseOutput(name, output.substr(0, output.find('\n')));
  }

  void CheckRejected(const std::string& name, const std::string& arguments) {
    const auto result = testing::RunToCompletion(Prepare(name, arguments), kCommandTimeout);
    EXPECT_EQ(result.output, "");
    EXPECT_THAT(result.error, ::testing::MatchesRegex("Error: (etcdserver|synod): [^\n]*\n"));
  }

  void CheckDataCommands() {
    Check("put", "k v");
    Check("get", "k");
    Check("get", "k --stream");
    Check("txn", "", "\nget k\n\n\n");
    CheckFirstLine("watch", "k --rev=1");
    CheckFirstLine("lock", "mutex");
    CheckFirstLine("elect", "election value");
    Check("del", "k");
    Check("du", "k");
    Check("history", "k");
    Check("undo", "k --exact --to-revision=2 --apply --save-plan=" + dir_ / "undo.plan");
    Check("compaction", "2");
    const std::string lease =
        absl::StrCat(absl::Hex(Check("lease grant", "600").at("ID").get<int64_t>()));
    Check("lease list");
    Check("lease timetolive", lease);
    Check("lease keep-alive", lease + " --once");
    Check("lease revoke", lease);
    EXPECT_EQ(Check("lease keep-alive", lease)["TTL"], 0);
  }

  void CheckAuthCommands() {
    Check("user add", "root:old");
    Check("user passwd", "root --interactive=false", "new");
    Check("role add", "r");
    Check("role grant-permission", "r read k");
    Check("role get", "r");
    Check("user grant-role", "root r");
    Check("user get", "root");
    EXPECT_EQ(Check("user get", "root --detail")["roles"][0]["name"], "r");
    Check("user revoke-role", "root r");
    Check("role revoke-permission", "r k");
    Check("role delete", "r");
    Check("auth enable");
    Check("auth disable", "--user=root:new");
    Check("user delete", "root");
  }

  void CheckBalancerCommands() {
    Check("lb adopt", Check("lb status").at("cluster_uuid"));
    Check("lb policy", "weighted");
    Check("lb weights", "n1=2");
    Check("lb drain", "n1");
    Check("lb undrain", "n1");
    Check("lb reset");
    EXPECT_EQ(Check("lb route", "etcdserverpb.KV/Put")["pools"][0]["name"], "default");
    Check("lb forget", Check("lb status")["balancers"]["balancers"][0]["name"]);
    Check("lb apply", "/dev/stdin", "pools: {}");
    Check("lb apply", "/dev/stdin", "pools: {} # Another text.");
    Check("lb rollback", "1");
    EXPECT_EQ(Check("lb history")["history"].size(), 3);
  }

  void CheckShardCommands() {
    const Cluster shard({.nodes = 1}, cluster_, "s1");
    CheckEventually("shard add", "s1 --shard-endpoints=" + shard.node_address(1));
    EXPECT_EQ(Check("shard list")["map"]["shards"][1]["name"], "s1");
    EXPECT_EQ(Check("shard move", "/a --to=s1 --dry-run --observe=0")["source"], "root");
    CheckRejected("shard abort", "/a");
    Check("shard remove", "s1");
  }

  void CheckMemberCommands() {
    const int follower = cluster_.Leader() % cluster_.size() + 1;
    Check("move-leader", absl::StrCat("n", follower));
    EXPECT_TRUE(testing::Await(kCommandTimeout, [&] { return cluster_.Leader() == follower; }));
    CheckEventually("member update", "n1 --peer-urls=" + cluster_.peer_url(1));
    CheckRejected("member promote", "n1");  // n1 is already a voter.
    CheckEventually("member add", "n4 --learner --peer-urls=http://127.0.0.1:1");
    EXPECT_EQ(Check("member prune", "--keep=n1,n2,n3")["removed"].size(), 1);
    EXPECT_EQ(RunLine(cluster_, "member remove n4").exit_code, 3);
    CheckEventually("member remove", absl::StrCat("n", follower % cluster_.size() + 1));
    cluster_.KillNode(follower);
    Check("recover", cluster_.data_dir(follower) + " --data-dir=" + dir_ / "recovered");
  }

  void CheckBackupCommands() {
    EXPECT_EQ(Check("snapshot save", dir_ / "saved.db")["path"], dir_ / "saved.db");
    const std::string file = dir_ / "piped.db";
    testing::WriteFile(file, RunLine(cluster_, "snapshot save - -w json").output);
    Check("snapshot status", file);
    Check("snapshot restore", file + " --data-dir=" + dir_ / "restored");
    Check("migrate", file + " --dry-run --quota-backend-bytes=8GiB");

    const std::string old = SYNOD_SOURCE_DIR "/tests/upgrade/data/release-1/directory-1.1.0.tar.xz";
    testing::RunToCompletion({{testing::FindProgram("tar"), "-xf", old, "-C", dir_.path()}},
                             kCommandTimeout);
    Check("convert", dir_ / "n1" + " --data-dir=" + dir_ / "converted");
  }

  void CheckTlsCommands() {
    const std::string dir = "--dir=" + dir_.path();
    Check("tls ca", dir);
    for (const char* holder : {"member", "balancer", "client", "server"})
      Check(absl::StrCat("tls ", holder), absl::StrCat("new-", holder, " ", dir));
    Check("tls renew", dir);
    Check("tls revoke", dir_ / "new-client.crt" + " " + dir);
  }

  void CheckArchiveCommands() {
    const std::string archive = dir_ / "archive";
    Check("backup keygen", dir_ / "backup.key");
    // The agent prints only its log.
    const testing::Process agent(Prepare("backup run", archive), dir_ / "agent.log");
    CheckEventually("backup export", archive + " " + dir_ / "exported.db");
    Check("backup list", archive);
    Check("backup verify", archive);
    Check("backup detach");
    testing::WriteFile(dir_ / "node.json", R"({"data-dir": ")" + dir_ / "member" + "\"}");
    Check("restore", archive + " --config-file=" + dir_ / "node.json");
  }

  Cluster cluster_{ClusterOptions()};
  testing::TempDir dir_;
  std::set<std::string> untested_;
};

TEST_F(SynodctlJsonTest, EveryCommandPrintsJson) {
  ASSERT_TRUE(cluster_.AwaitAllReady(kCommandTimeout));
  AddUntested(Check("help"));
  for (const char* name :
       {"help", "version", "doctor", "paxos status", "paxos trace", "endpoint status",
        "endpoint health", "alarm list", "alarm disarm", "member list", "user list", "role list",
        "auth status", "cluster-version"}) {
    Check(name);
  }
  Check("top", "-n 1");
  Check("endpoint hashkv", "--cluster");
  Check("defrag", "--cluster --command-timeout=1m");
  CheckEventually("cluster-version finalize", "");
  CheckDataCommands();
  CheckBalancerCommands();
  CheckShardCommands();
  CheckBackupCommands();
  CheckTlsCommands();
  CheckArchiveCommands();
  CheckAuthCommands();
  CheckMemberCommands();
  // The output of `completion` is a shell script in every format.
  EXPECT_THAT(untested_, ::testing::Each(::testing::StartsWith("synodctl completion ")));
}

TEST(SynodctlTest, ExplainsWrongPorts) {
  Cluster cluster({.nodes = 1});
  for (const std::string& address :
       {cluster.admin_address(), cluster.balancer_address(), cluster.node_address(1),
        cluster.peer_address(1), cluster.metrics_address(1)}) {
    EXPECT_THAT(
        RunLine(cluster, "lb status --admin=" + address).error,
        HasSubstr(address +
                  " is not a balancer's gRPC admin port, or runs an older release; set --admin"));
  }
  for (const std::string& address : {cluster.admin_address(), cluster.admin_grpc_address()}) {
    const testing::Command get = {{Program("synodctl"), "get", "k", "--endpoints", address}};
    EXPECT_THAT(testing::RunToCompletion(get, kCommandTimeout).error,
                HasSubstr("set --endpoints to a client port"));
  }
  cluster.KillNode(1);
  EXPECT_THAT(RunLine(cluster, "lb status --admin=" + cluster.balancer_address()).error,
              HasSubstr("is not a balancer's gRPC admin port"));
}

TEST(SynodctlTest, TopOutlivesItsEndpointAndLeader) {
  Cluster cluster({.security = kTlsAndAuth});
  const testing::TempDir dir;
  testing::Process top(SynodctlCommand(cluster, "top --interval=200ms --dial-timeout=500ms"),
                       dir / "output");
  const auto await_output = [&](const std::string& pattern) {
    const auto matches = ::testing::Matches(::testing::ContainsRegex(pattern));
    EXPECT_TRUE(testing::Await(kCommandTimeout, [&] {
      return matches(testing::ReadFile(dir / "output"));
    })) << testing::ReadFile(dir / "output");
  };
  await_output("(n[123] +(leader|follower) [^\n]* [kM]?B [^\n]*\n){3}");
  const int leader = cluster.Leader();
  cluster.KillBalancer();
  cluster.KillNode(leader);
  await_output(absl::StrCat("\nn", leader, " +down +- "));
  top.Signal(SIGTERM);
  EXPECT_EQ(top.WaitForExit(kCommandTimeout), 128 + SIGTERM);
}

}  // namespace
}  // namespace synod::e2e
