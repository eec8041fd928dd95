// Operates a sharded cluster with synodctl.
#include <csignal>
#include <nlohmann/json.hpp>
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/e2e/support/write_load.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;
using ::testing::IsEmpty;

// Returns a synodctl command for `node`, or for the balancer if `node` is 0.
testing::Command OperatorCommand(const Cluster& cluster, const std::string& line, int node = 0) {
  testing::Command command =
      cluster.CtlCommand(Program("synodctl"), node, absl::StrSplit(line, ' '));
  command.environment["SYNODCTL_DIAL_TIMEOUT"] = "30s";
  command.environment["SYNODCTL_COMMAND_TIMEOUT"] = "30s";
  return command;
}

testing::ProcessResult TryOperate(const Cluster& cluster, const std::string& line, int node = 0) {
  return testing::RunToCompletion(OperatorCommand(cluster, line, node), kTimeout);
}

// Expects the command to succeed, and returns its output.
std::string Operate(const Cluster& cluster, const std::string& line, int node = 0) {
  const testing::ProcessResult result = TryOperate(cluster, line, node);
  EXPECT_EQ(result.exit_code, 0) << line << ": " << result.output << result.error;
  return result.output;
}

bool AwaitOperatorOutput(const std::string& path, absl::string_view text) {
  return testing::Await(kTimeout, [&] { return absl::StrContains(testing::ReadFile(path), text); });
}

// Tier: default
TEST(ShardOperationsTest, ShardTakesRangeReturnsItAndIsRemoved) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndAuth}, .add_shards = false});
  const Cluster& root = cluster.root();
  const auto compact = [&] {
    Operate(root, absl::StrCat("compaction ", cluster.Map().ranges().at(0).final_revision() + 1));
  };
  const std::string add = "shard add s1 --shard-endpoints=" + cluster.shard("s1").node_address(1);
  ASSERT_EQ(Operate(root, add), "Shard s1 added\n");
  Operate(root, "put /a/1 one");
  EXPECT_THAT(TryOperate(root, "shard move /a/ --to=s1").error, HasSubstr("--force"));
  ASSERT_EQ(Operate(root, "shard move /a --to=s1 --observe=0"), "Moved /a from root to s1\n");
  EXPECT_EQ(Operate(root, "shard move /a --to=s1"), "Shard s1 already owns /a\n");
  EXPECT_EQ(nlohmann::json::parse(Operate(root, add + " -w json"))["ranges"][0]["owner"], "s1");

  EXPECT_EQ(TryOperate(root, "shard remove s1 --ignore-missing").exit_code, 1);
  EXPECT_THAT(TryOperate(root, "shard move /a --to=root").error, HasSubstr("synodctl compaction"));
  compact();
  ASSERT_EQ(Operate(root, "shard move /a --to=root --observe=0"), "Moved /a from s1 to root\n");
  compact();
  EXPECT_EQ(Operate(root, "shard remove s1"), "Shard s1 removed\n");
  EXPECT_EQ(Operate(root, "get /a/1"), "/a/1\none\n");
}

TEST(ShardOperationsTest, DryRunNamesWatcherThatSpansTheBoundary) {
  ShardedCluster cluster;
  const Cluster& root = cluster.root();
  Operate(root, "put /a/1 one");
  const testing::TempDir directory;
  const testing::Process watcher(OperatorCommand(root, "watch / --prefix --rev=1"),
                                 directory / "watch");
  ASSERT_TRUE(AwaitOperatorOutput(directory / "watch", "one"));

  const auto result = TryOperate(root, "shard move /a --to=s1 --dry-run --observe=0");
  EXPECT_EQ(result.exit_code, 1);
  EXPECT_THAT(result.output, ::testing::ContainsRegex("127.0.0.1.*Watch.*spans the boundary"));
  EXPECT_THAT(Operate(root, "shard move b --to=s1 --dry-run --observe=0"),
              HasSubstr("Calls were not observed"));
  EXPECT_THAT(cluster.Map().ranges(), IsEmpty());

  ASSERT_TRUE(cluster.Move("/a", "s1"));
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(root.LogOf(1), "canceled a watcher that spans shards prefix=/a");
  }));
}

TEST(ShardOperationsTest, KeyCountIsNotMistakenForAClient) {
  ShardedCluster cluster;
  const Cluster& root = cluster.root();
  Operate(root, "put /a/1 one");
  shardpb::CheckMoveRequest check;
  check.set_id(1);
  check.mutable_move()->set_prefix("/a");
  check.mutable_move()->set_destination("s1");
  shardpb::CheckMoveResponse observed;
  const auto observe = [&] {
    return cluster.client().Call(&shardpb::Shards::Stub::CheckMove, check, {kTimeout}, &observed);
  };
  ASSERT_TRUE(observe().ok());
  const std::string dry_run = "shard move --to=s1 --dry-run --observe=0 ";
  for (const int node : {0, 1})
    EXPECT_THAT(TryOperate(root, dry_run + "/a", node).error, HasSubstr("prefix /a: 1\n"));
  EXPECT_THAT(TryOperate(root, dry_run + "/a*").error, HasSubstr("prefix '/a*': 0"));
  ASSERT_TRUE(observe().ok());
  EXPECT_THAT(observed.conflicts(), IsEmpty());
}

TEST(ShardOperationsTest, MoveContinuesAfterInterruptUntilItIsAborted) {
  ShardedCluster cluster;
  const testing::TempDir directory;
  testing::Process move(OperatorCommand(cluster.root(), "shard move /a --to=s1 --observe=1h"),
                        directory / "move");
  ASSERT_TRUE(AwaitOperatorOutput(directory / "move", "observing clients"));
  move.Signal(SIGINT);
  EXPECT_EQ(move.WaitForExit(kTimeout), 5);
  EXPECT_THAT(testing::ReadFile(directory / "move"), HasSubstr("continues"));
  EXPECT_EQ(cluster.Map().move().state(), shardpb::Move::RUNNING);
  Operate(cluster.root(), "shard abort /a");
  EXPECT_THAT(Operate(cluster.root(), "shard list"), HasSubstr("/a to s1 was aborted"));
}

TEST(ShardOperationsTest, MaintenanceReachesShardThroughBalancerAndRoot) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndAuth}});
  const Cluster& root = cluster.root();
  const Cluster& shard = cluster.shard("s1");
  Operate(shard, "endpoint health", 1);
  EXPECT_THAT(TryOperate(shard, "doctor", 1).output, HasSubstr("only shard s1 was checked"));
  for (const char* path : {"/health", "/readyz"}) {
    EXPECT_EQ(testing::HttpGet(shard.metrics_address(1), path).status, 200) << path;
  }
  for (const int node : {0, 1}) {
    SCOPED_TRACE(node);
    EXPECT_THAT(Operate(root, "--shard=s1 member list", node), HasSubstr(shard.peer_url(1)));
    EXPECT_THAT(Operate(root, "--shard=root member list", node), HasSubstr(root.peer_url(1)));
    EXPECT_EQ(TryOperate(root, "--shard=s2 member list", node).exit_code, 3);
    EXPECT_THAT(Operate(root, "paxos status", node),
                ::testing::AllOf(HasSubstr("|  root |"), HasSubstr("|    s1 |")));
    EXPECT_THAT(Operate(root, "--shard=s1 paxos trace --election", node), HasSubstr("was elected"));
    Operate(root, "--shard=s2 member prune --keep=n9 --ignore-missing", node);
    for (const std::string line :
         {"endpoint health", "defrag --cluster", "paxos trace", "cluster-version finalize"}) {
      Operate(root, "--shard=s1 " + line, node);
    }

    etcdserverpb::AlarmResponse response;
    ASSERT_TRUE(Client(shard.endpoint(1))
                    .Alarm(etcdserverpb::AlarmRequest::ACTIVATE, 7, etcdserverpb::NOSPACE, kTimeout,
                           &response)
                    .ok());
    EXPECT_EQ(Operate(root, "alarm list", node), "memberID:7 alarm:NOSPACE shard:s1\n");
    EXPECT_EQ(Operate(root, "--shard=root alarm list", node), "");
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      return absl::StartsWith(TryOperate(root, "doctor", node).output,
                              "Critical: shard s1: NOSPACE");
    }));
    Operate(root, "alarm disarm", node);
    EXPECT_EQ(Operate(root, "--shard=s1 alarm list", node), "");
  }
}

TEST(ShardOperationsTest, RollingRestartDuringMoveFailsNoWrite) {
  ShardedCluster cluster({.cluster = {.nodes = 3}});
  ASSERT_TRUE(cluster.Move("written/0", "s1"));
  WriteLoad load(cluster.endpoint(), /*writers=*/2, kTimeout);
  const testing::TempDir directory;
  testing::Process move(OperatorCommand(cluster.root(), "shard move counter --to=s1 --observe=2s"),
                        directory / "move");
  ASSERT_TRUE(AwaitOperatorOutput(directory / "move", "observing clients"));
  for (const int node : {1, 2, 3}) {
    for (const std::string& name : cluster.names()) {
      Cluster& shard = cluster.shard(name);
      shard.process(node).Signal(SIGTERM);
      ASSERT_EQ(shard.process(node).WaitForExit(kTimeout), 0);
      shard.StartNode(node);
      ASSERT_TRUE(testing::Await(kTimeout, [&] {
        return testing::HttpGet(shard.metrics_address(node), "/readyz").status == 200;
      }));
      ASSERT_TRUE(load.AwaitMoreWrites(20, kTimeout));
    }
  }
  EXPECT_EQ(move.WaitForExit(kTimeout), 0) << testing::ReadFile(directory / "move");
  load.Stop();
  EXPECT_THAT(load.Errors(), IsEmpty());
  EXPECT_THAT(load.Verify(cluster.endpoint()), IsEmpty());
}

}  // namespace
}  // namespace synod::e2e
