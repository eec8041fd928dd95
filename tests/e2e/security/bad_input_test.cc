// Tests how the programs handle an invalid setting. They must exit without side effects, after
// printing a one-line error that names the setting.
#include <filesystem>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/process/process.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::SizeIs;
using ::testing::StartsWith;

struct BadInput {
  std::string program;
  std::vector<std::string> flags;
  std::string expected_error;  // Substring that the error must contain.
  std::map<std::string, std::string> environment = {};
};

std::vector<std::string> Lines(const std::string& text) {
  return absl::StrSplit(text, '\n', absl::SkipEmpty());
}

// Returns the fatal error that `program` printed to stderr. The error is not necessarily the last
// line, because a background thread also writes log messages to stderr.
std::string FatalErrorLine(const std::string& program, const testing::ProcessResult& result) {
  for (const std::string& line : Lines(result.error)) {
    if (absl::StartsWith(line, program + ": ")) return line;
  }
  return "";
}

// Runs the command, expects it to fail with a one-line error, and returns that line.
std::string RunAndExpectOneLineError(const testing::Command& command) {
  const testing::ProcessResult result = testing::RunToCompletion(command, kTimeout);
  const std::string command_line = absl::StrJoin(command.argv, " ");
  EXPECT_FALSE(result.timed_out) << command_line << " did not exit\n" << result.error;
  EXPECT_NE(result.exit_code, 0) << command_line;
  EXPECT_LT(result.exit_code, 128) << command_line << " was killed by a signal";
  EXPECT_THAT(result.output, IsEmpty()) << command_line;
  const std::vector<std::string> lines = Lines(result.error);
  EXPECT_THAT(lines, SizeIs(1)) << command_line << "\n" << result.error;
  return lines.empty() ? "" : lines.back();
}

std::vector<BadInput> BadInputs() {
  const std::string node = "synod-node";
  const std::string balancer = "synod-balancer";
  const std::string backends = "--backends=127.0.0.1:1";
  return {
      {node, {"--nmae=n1"}, "--nmae"},
      {node, {"--heartbeat-interval=soon"}, "--heartbeat-interval"},
      {node, {"--heartbeat-interval=0"}, "--heartbeat-interval"},
      {node, {"--election-timeout=100", "--heartbeat-interval=100"}, "--election-timeout"},
      {node, {"--listen-client-urls=127.0.0.1:2379"}, "--listen-client-urls"},
      {node, {"--listen-client-urls=ftp://127.0.0.1:2379"}, "--listen-client-urls"},
      {node, {"--listen-client-urls=http://127.0.0.1:notaport"}, "--listen-client-urls"},
      {node, {"--listen-peer-urls=http://127.0.0.1:70000"}, "--listen-peer-urls"},
      {node, {"--listen-metrics-urls=http://localhost:2380"}, "--listen-peer-urls"},
      {node, {"--name=", "--log-level=info"}, "--name: missing value"},
      {node, {"--initial-cluster=n1"}, "--initial-cluster"},
      {node, {"--name=n9", "--initial-cluster=n1=http://127.0.0.1:1"}, "--initial-cluster"},
      {node, {"--initial-cluster-state=perhaps"}, "--initial-cluster-state"},
      {node, {"--cert-file=server.crt"}, "--cert-file"},
      {node, {"--max-txn-ops=-1"}, "--max-txn-ops"},
      {node, {"--log-level=loud"}, "--log-level"},
      {node, {"--config-file=/nonexistent/node.json"}, "/nonexistent/node.json"},
      {node, {}, "SYNOD_NODE_NMAE", {{"SYNOD_NODE_NMAE", "n1"}}},
      {balancer, {"--polcy=random", backends}, "--polcy"},
      {balancer, {"--policy=fastest", backends}, "round_robin"},
      {balancer, {"--backends="}, "--backends"},
      {balancer, {"--backends=localhost"}, "--backends"},
      {balancer, {"--backends=127.0.0.1:1,127.0.0.1:1"}, "twice"},
      {balancer, {"--listen=here", backends}, "--listen"},
      {balancer, {"--listen=127.0.0.1:1", "--admin-listen=127.0.0.1:1", backends}, "--listen"},
      {balancer, {"--weights=n1", backends}, "--weights"},
      {balancer, {"--weights=n1=heavy", backends}, "--weights"},
      {balancer, {"--write-routing=anywhere", backends}, "leader"},
      {balancer, {"--threads=-1", backends}, "--threads"},
      {balancer, {"--admin-listen=127.0.0.1", backends}, "--admin-listen"},
      {balancer, {"--config-file=/nonexistent/b.json"}, "/nonexistent/b.json"},
      {balancer, {backends}, "SYNOD_BALANCER_POLCY", {{"SYNOD_BALANCER_POLCY", "random"}}},
  };
}

// Tier: default
TEST(BadInputTest, BadFlagCausesOneLineErrorAndNoSideEffects) {
  for (const BadInput& bad_input : BadInputs()) {
    const testing::TempDir directory;
    const std::string data_dir = directory.path() + "/data";
    testing::Command command{.argv = {Program(bad_input.program)},
                             .environment = bad_input.environment};
    if (bad_input.program == "synod-node") command.argv.push_back("--data-dir=" + data_dir);
    command.argv.insert(command.argv.end(), bad_input.flags.begin(), bad_input.flags.end());
    SCOPED_TRACE(absl::StrJoin(command.argv, " "));
    const std::string error = RunAndExpectOneLineError(command);
    EXPECT_THAT(error, StartsWith(bad_input.program + ": "));
    EXPECT_THAT(error, HasSubstr(bad_input.expected_error));
    EXPECT_FALSE(std::filesystem::exists(data_dir));
  }
}

TEST(BadInputTest, ReportsUnknownConfigFileKey) {
  const testing::TempDir directory;
  const std::string path = directory.path() + "/node.json";
  testing::WriteFile(path, "{\n  // comments are fine\n  \"nmae\": \"n1\"\n}\n");
  const std::string data_dir = directory.path() + "/data";
  const std::string error = RunAndExpectOneLineError(
      {.argv = {Program("synod-node"), "--config-file=" + path, "--data-dir=" + data_dir}});
  EXPECT_THAT(error, HasSubstr("nmae"));
  EXPECT_FALSE(std::filesystem::exists(data_dir));
}

// The balancer learns the node names by asking the nodes. An unknown name in --weights is therefore
// detected only after startup.
TEST(BadInputTest, BalancerExitsOnUnknownNodeInWeights) {
  Cluster cluster({});
  const testing::ProcessResult result = testing::RunToCompletion(
      {.argv = {Program("synod-balancer"), "--listen=127.0.0.1:0", "--admin-listen=127.0.0.1:0",
                "--admin-grpc-listen=127.0.0.1:0", "--backends=" + cluster.node_address(1),
                "--policy=weighted", "--weights=n1=5,bogus=3"}},
      kTimeout);
  EXPECT_FALSE(result.timed_out);
  EXPECT_NE(result.exit_code, 0);
  EXPECT_THAT(FatalErrorLine("synod-balancer", result), HasSubstr("bogus"));
}

// Runs a single-node cluster so that tests can start processes that conflict with it.
class OneNodeTest : public ::testing::Test {
 protected:
  OneNodeTest() : cluster_({.nodes = 1}), ports_(testing::FreePorts(2)) {}

  // Returns the command for a second node on free ports, with `overrides` applied to its flags.
  testing::Command SecondNodeCommand(const std::map<std::string, std::string>& overrides) const {
    std::map<std::string, std::string> flags = {
        {"--name", "n1"},
        {"--data-dir", directory_.path() + "/data"},
        {"--listen-client-urls", "http://" + testing::Loopback(ports_[0])},
        {"--listen-peer-urls", "http://" + testing::Loopback(ports_[1])},
    };
    for (const auto& [name, value] : overrides) flags[name] = value;
    testing::Command command{.argv = {Program("synod-node")}};
    for (const auto& [name, value] : flags) command.argv.push_back(name + "=" + value);
    return command;
  }

  Cluster cluster_;
  const std::vector<int> ports_;
  const testing::TempDir directory_;
};

TEST_F(OneNodeTest, ReportsPortInUseWithoutCreatingDataDir) {
  const std::string occupied_address = cluster_.node_address(1);
  for (const char* flag : {"--listen-client-urls", "--listen-peer-urls", "--listen-metrics-urls"}) {
    SCOPED_TRACE(flag);
    const testing::ProcessResult result = testing::RunToCompletion(
        SecondNodeCommand({{flag, "http://" + occupied_address}}), kTimeout);
    EXPECT_FALSE(result.timed_out);
    EXPECT_NE(result.exit_code, 0);
    EXPECT_THAT(FatalErrorLine("synod-node", result), HasSubstr(occupied_address));
    EXPECT_FALSE(std::filesystem::exists(directory_.path() + "/data"));
  }
}

TEST_F(OneNodeTest, BalancerReportsPortInUse) {
  for (const char* flag : {"--listen", "--admin-listen", "--admin-grpc-listen"}) {
    SCOPED_TRACE(flag);
    std::map<std::string, std::string> flags = {{"--listen", "127.0.0.1:0"},
                                                {"--admin-listen", "127.0.0.1:0"},
                                                {"--admin-grpc-listen", "127.0.0.1:0"},
                                                {"--backends", cluster_.node_address(1)}};
    flags[flag] = cluster_.balancer_address();
    testing::Command command{.argv = {Program("synod-balancer")}};
    for (const auto& [name, value] : flags) command.argv.push_back(name + "=" + value);
    const testing::ProcessResult result = testing::RunToCompletion(command, kTimeout);
    EXPECT_FALSE(result.timed_out);
    EXPECT_NE(result.exit_code, 0);
    EXPECT_THAT(FatalErrorLine("synod-balancer", result), HasSubstr(cluster_.balancer_address()));
  }
}

TEST_F(OneNodeTest, RejectsDataDirThatIsLockedOrOfAnotherMember) {
  const std::string data_dir = cluster_.data_dir(1);
  const auto locked_dir_result =
      testing::RunToCompletion(SecondNodeCommand({{"--data-dir", data_dir}}), kTimeout);
  EXPECT_NE(locked_dir_result.exit_code, 0);
  EXPECT_THAT(FatalErrorLine("synod-node", locked_dir_result), HasSubstr(data_dir));

  cluster_.StopNodes();  // A killed node may not have recorded the cluster UUID yet.
  const auto foreign_dir_result = testing::RunToCompletion(
      SecondNodeCommand({{"--data-dir", data_dir}, {"--name", "another"}}), kTimeout);
  EXPECT_FALSE(foreign_dir_result.timed_out);
  EXPECT_NE(foreign_dir_result.exit_code, 0);
  EXPECT_THAT(FatalErrorLine("synod-node", foreign_dir_result),
              HasSubstr("belongs to member n1, not to another"));

  cluster_.StartNode(1);
  EXPECT_TRUE(cluster_.AwaitServing(kTimeout)) << "the failed start damaged the data directory";
}

}  // namespace
}  // namespace synod::e2e
