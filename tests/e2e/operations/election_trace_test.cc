// Tests `synodctl paxos status` and `paxos trace --election` after a leader has died with an
// undecided slot.
#include <gmock/gmock.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/time/clock.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

using ::testing::AllOf;
using ::testing::ContainsRegex;
using ::testing::HasSubstr;

TEST(ElectionTraceTest, ShowsRecoveryOfUndecidedSlot) {
  Cluster cluster({.security = {.auth = true}, .allow_sync_delays = true});
  const auto run = [&](int node, std::vector<std::string> arguments) {
    return testing::RunToCompletion(
        cluster.CtlCommand(Program("synodctl"), node, std::move(arguments)), kTimeout);
  };
  ASSERT_TRUE(cluster.AwaitAllReady(kTimeout));
  ASSERT_TRUE(cluster.MoveLeader(1, kTimeout));
  ASSERT_EQ(run(1, {"put", "k", "old"}).exit_code, 0);
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));

  // The followers accept the write, but their votes cannot leave before the leader has died.
  for (const int node : {2, 3}) cluster.SetDiskFault(node, "block sync /log/");
  {
    const testing::TempDir directory;
    const testing::Process put(
        cluster.CtlCommand(Program("synodctl"), 1, {"put", "k", "undecided"}), directory / "put");
    // The blocked syncs may belong to an earlier slot, such as a time mark. The leader sends a
    // proposal before it logs its own vote.
    const std::string segment = cluster.data_dir(1) + "/log/segment-0000000000000001.log";
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      return cluster.WasDiskFaultHit(2) && cluster.WasDiskFaultHit(3) &&
             absl::StrContains(testing::ReadFile(segment), "undecided");
    }));
    cluster.KillNode(1);
  }
  for (const int node : {2, 3}) cluster.SetDiskFault(node, "");
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
  EXPECT_EQ(run(0, {"get", "k"}).output, "k\nundecided\n");

  for (const int node : {0, 2, 3}) {  // The balancer, the leader and the follower.
    const auto trace = run(node, {"paxos", "trace", "--election", "--wait=20s"});
    EXPECT_EQ(trace.exit_code, 0) << trace.error;
    EXPECT_THAT(trace.output,
                AllOf(ContainsRegex("^n[23] was elected with ballot [0-9]+\\.n[23] at "),
                      HasSubstr("lost its connection to the leader, n1."),
                      ContainsRegex("promise +n2 +chosen through slot [0-9]+; accepted "),
                      ContainsRegex("promise +n3 +chosen through slot [0-9]+; accepted "),
                      ContainsRegex("no reply +n1\n"),
                      ContainsRegex("re-proposed +[0-9]+ commands? accepted at ballot [0-9]+\\.n1"),
                      ContainsRegex("\n[0-9]+ +barrier ")));
  }

  // The dead member is listed, but JSON still has one view per endpoint.
  const auto status = run(0, {"paxos", "status", "--dial-timeout=1s"});
  EXPECT_EQ(status.exit_code, 2);
  EXPECT_THAT(status.error, HasSubstr("no response from n1"));
  EXPECT_THAT(status.output, AllOf(ContainsRegex(" n1 \\|[^|]+\\| +down "),
                                   ContainsRegex(" n[23] \\|[^|]+\\| +leader "),
                                   ContainsRegex(" n[23] \\|[^|]+\\| +follower ")));
  const auto json =
      nlohmann::json::parse(run(2, {"paxos", "status", "--dial-timeout=1s", "-w", "json"}).output);
  EXPECT_EQ(json.at("name"), "n2");
  EXPECT_EQ(json.at("cluster_uuid"), json.at("member_status").at(2).at("cluster_uuid"));
  EXPECT_EQ(json.at("member_status").at(0).at("role"), "down");

  const auto run_anonymously = [&](std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(),
                     {Program("synodctl"), "--endpoints=" + cluster.node_address(2), "paxos"});
    return testing::RunToCompletion({.argv = arguments}, kTimeout);
  };
  const auto denied = run_anonymously({"trace", "--election"});
  EXPECT_EQ(denied.output, "");
  EXPECT_EQ(denied.error, "Error: authentication is enabled; set --user\n");
  EXPECT_EQ(run_anonymously({"status"}).error,
            "Error: 2 of 3 members are not listed; that requires --user, a quorum and a node that "
            "has started\n");
  const auto stub = cluster::v1::Cluster::NewStub(
      grpc::CreateChannel(cluster.node_address(2), grpc::InsecureChannelCredentials()));
  grpc::ClientContext context;
  context.set_deadline(absl::ToChronoTime(absl::Now() + kTimeout));
  cluster::v1::View view;
  const auto reader = stub->WatchView(&context, {});
  ASSERT_TRUE(reader->Read(&view));
  EXPECT_FALSE(view.has_elections());
  context.TryCancel();
}

}  // namespace
}  // namespace synod::e2e
