// Tests that two clusters are never confused with each other, even if their cluster IDs and member
// IDs are identical. This situation arises, for example, when the member that bootstrapped a
// cluster (the founder) loses its data directory and restarts with its original flags. It then
// bootstraps a second cluster.
#include <filesystem>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "common/base/ids.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/process.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

// Returns the number of keys with the prefix, or -1 if the linearizable read fails.
int64_t CountKeys(Client& client, const std::string& prefix) {
  etcdserverpb::RangeResponse response;
  if (!client.List(prefix, Read::kLinearizable, absl::Seconds(2), &response).ok()) return -1;
  return response.count();
}

// Bootstraps a cluster with n1 as its only member, adds n2 and n3, and writes a key. Then kills n1
// and deletes its data directory.
class WipedFounderTest : public ::testing::Test {
 protected:
  void SetUp() override {
    ASSERT_EQ(cluster_.AddVoter(kTimeout), 2);
    ASSERT_EQ(cluster_.AddVoter(kTimeout), 3);
    ASSERT_TRUE(cluster_.AwaitAllReady(kTimeout));
    ASSERT_TRUE(balancer_.Put("original", "value", kTimeout).ok());
    cluster_.KillNode(1);
    std::filesystem::remove_all(cluster_.data_dir(1));
  }

  // Expects every read and write through the balancer to reach the original cluster.
  void ExpectBalancerUsesOriginalCluster() {
    constexpr int kRounds = 30;
    ASSERT_TRUE(cluster_.AwaitServing(kTimeout));
    for (int i = 0; i < kRounds; ++i) {
      ASSERT_NE(CountKeys(balancer_, "original"), 0) << "read " << i;
      ASSERT_TRUE(testing::Await(
          kTimeout, [&] { return balancer_.Put("new" + std::to_string(i), "", kTimeout).ok(); }));
    }
    Client n2(cluster_.node_address(2));
    EXPECT_EQ(CountKeys(n2, "new"), kRounds);
  }

  static testing::ProcessResult Synodctl(std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), Program("synodctl"));
    return testing::RunToCompletion({.argv = arguments}, kTimeout);
  }

  Cluster cluster_{{.nodes = 1}};
  Client balancer_{cluster_.balancer_address()};
};

TEST_F(WipedFounderTest, AlwaysExitsBeforeServingRequests) {
  for (int attempt = 1; attempt <= 3; ++attempt) {
    cluster_.StartNode(1);
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      return CountKeys(balancer_, "original") == 0 || !cluster_.process(1).IsRunning();
    }));
    ASSERT_EQ(cluster_.process(1).WaitForExit(absl::ZeroDuration()), 1) << "split brain";
  }
  EXPECT_THAT(cluster_.LogOf(1), HasSubstr("still lists it as a member"));
  ExpectBalancerUsesOriginalCluster();
}

TEST_F(WipedFounderTest, AcknowledgesNoDirectWrite) {
  // After the election, the other members redial n1 at their lowest rate.
  Client n2(cluster_.node_address(2));
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return n2.Put("elected", "", kTimeout).ok(); }));
  const size_t old_log_bytes = cluster_.LogOf(1).size();
  cluster_.StartNode(1);
  Client n1(cluster_.node_address(1));
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    EXPECT_FALSE(n1.Put("duplicate", "", absl::Milliseconds(20)).ok());
    return !cluster_.process(1).IsRunning();
  }));
  EXPECT_THAT(cluster_.LogOf(1).substr(old_log_bytes), Not(HasSubstr("ready to serve")));
}

TEST_F(WipedFounderTest, ExitsWhenOriginalMembersReturn) {
  cluster_.KillNode(2);
  cluster_.KillNode(3);
  cluster_.StartNode(1);
  Client n1(cluster_.node_address(1));
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return n1.Put("duplicate", "", kTimeout).ok(); }));
  EXPECT_FALSE(balancer_.Put("lost", "", absl::Seconds(1)).ok());

  cluster_.StartNode(2);
  cluster_.StartNode(3);
  EXPECT_EQ(cluster_.process(1).WaitForExit(kTimeout), 1);
  ExpectBalancerUsesOriginalCluster();
}

// The restarted n1 listens for peers on a different port, so it receives no connections from the
// original cluster and keeps running as a second cluster.
TEST_F(WipedFounderTest, BalancerAndDoctorDetectDuplicateCluster) {
  const testing::TempDir directory;
  const std::string client_url = "http://" + cluster_.node_address(1);
  const std::string peer_url = "http://" + cluster_.peer_address(1);
  const testing::Process duplicate_node(
      {.argv = {Program("synod-node"), "--name=n1", "--data-dir=" + cluster_.data_dir(1),
                "--listen-client-urls=" + client_url, "--advertise-client-urls=" + client_url,
                "--listen-peer-urls=http://" + testing::Loopback(testing::FreePorts(1)[0]),
                "--initial-advertise-peer-urls=" + peer_url, "--initial-cluster=n1=" + peer_url,
                "--initial-cluster-token=e2e"}},
      directory / "n1.log");
  Client n1(cluster_.node_address(1));
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    EXPECT_NE(CountKeys(balancer_, "original"), 0);
    return n1.Put("duplicate", "", absl::Milliseconds(100)).ok();
  }));
  ExpectBalancerUsesOriginalCluster();
  EXPECT_EQ(CountKeys(n1, "new"), 0);

  const testing::ProcessResult doctor_result =
      Synodctl({"--endpoints=" + cluster_.balancer_address(), "doctor"});
  EXPECT_EQ(doctor_result.exit_code, 5);
  EXPECT_THAT(doctor_result.output, HasSubstr("different clusters"));

  std::string uuid;
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    const auto state =
        nlohmann::json::parse(testing::HttpGet(cluster_.admin_address(), "/state").body);
    for (const auto& backend : state["backends"]) {
      if (backend["name"] == "n1") uuid = backend.value("cluster_uuid", "");
    }
    return !uuid.empty() && uuid != state.value("cluster_uuid", "");
  }));
  const testing::ProcessResult adopt_result =
      Synodctl({"lb", "adopt", uuid, "--admin=" + cluster_.admin_grpc_address()});
  ASSERT_EQ(adopt_result.exit_code, 0) << adopt_result.error;
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return CountKeys(balancer_, "duplicate") == 1; }));
}

// Restoring a backup twice with the same flags produces two clusters whose cluster IDs and member
// IDs are identical.
TEST(ClusterAdoptionTest, RestoredClusterRejectsMemberOfPreviousRestore) {
  namespace fs = std::filesystem;
  Cluster cluster({});
  const std::string backup = cluster.SaveBackup();
  cluster.RestoreFrom(backup);
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
  ASSERT_TRUE(Client(cluster.node_address(3)).Put("previous", "", kTimeout).ok());
  cluster.StopNodes();
  const std::string previous_data_dir = cluster.data_dir(3) + ".previous";
  fs::copy(cluster.data_dir(3), previous_data_dir, fs::copy_options::recursive);
  cluster.RestoreFrom(backup);
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));

  cluster.KillNode(3);
  fs::remove_all(cluster.data_dir(3));
  fs::rename(previous_data_dir, cluster.data_dir(3));
  cluster.StartNode(3);
  for (const int node : {1, 2, 3}) {
    EXPECT_TRUE(testing::Await(
        kTimeout, [&] { return absl::StrContains(cluster.LogOf(node), "different clusters"); }));
  }
  Client balancer(cluster.balancer_address());
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return balancer.Put("new", "", kTimeout).ok(); }));
  for (int i = 0; i < 30; ++i) EXPECT_NE(CountKeys(balancer, "previous"), 1);
  for (const int node : {1, 2, 3}) EXPECT_TRUE(cluster.process(node).IsRunning()) << node;
}

// The directory that the failed start leaves behind has the ID of the removed member.
TEST(WipedMemberTest, ExitsAgainIfItsSuccessorReusesTheDirectory) {
  Cluster cluster({});
  cluster.KillNode(3);
  std::filesystem::remove_all(cluster.data_dir(3));
  cluster.StartNode(3);
  ASSERT_EQ(cluster.process(3).WaitForExit(kTimeout), 1);
  const auto succeeds = [&](std::vector<std::string> arguments) {
    return testing::Await(kTimeout, [&] {
      return testing::RunToCompletion(cluster.CtlCommand(Program("synodctl"), 1, arguments),
                                      kTimeout)
                 .exit_code == 0;
    });
  };
  ASSERT_TRUE(succeeds({"member", "remove", "n3"}));
  ASSERT_TRUE(succeeds({"member", "add", "n3", "--peer-urls=" + cluster.peer_url(3)}));
  cluster.StartNode(3, {"--initial-cluster-state=existing"});
  EXPECT_EQ(cluster.process(3).WaitForExit(kTimeout), 1);
}

// The wiped member derives the IDs of a new cluster from its flags, not those of the restored one.
TEST(WipedAfterRestoreTest, MemberExitsAndNamesItsIdInTheCluster) {
  Cluster cluster({});
  cluster.RestoreFrom(cluster.SaveBackup());
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
  etcdserverpb::RangeResponse response;
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return Client(cluster.node_address(3))
        .Get("key", Read::kLinearizable, kTimeout, &response)
        .ok();
  }));
  cluster.KillNode(3);
  std::filesystem::remove_all(cluster.data_dir(3));
  cluster.StartNode(3);
  ASSERT_EQ(cluster.process(3).WaitForExit(kTimeout), 1);
  EXPECT_THAT(cluster.LogOf(3),
              HasSubstr("member remove " + HexId(NodeId(response.header().member_id()))));
}

TEST(WipedAfterRestoreTest, FounderOfRecoveredClusterExits) {
  Cluster cluster({.nodes = 1});
  cluster.StopNodes();
  cluster.StartNode(1, {"--force-new-cluster"});
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
  ASSERT_EQ(cluster.AddVoter(kTimeout), 2);
  cluster.KillNode(1);
  std::filesystem::remove_all(cluster.data_dir(1));
  cluster.StartNode(1);
  ASSERT_EQ(cluster.process(1).WaitForExit(kTimeout), 1);
  EXPECT_THAT(cluster.LogOf(1), HasSubstr("still lists it as a member"));
}

}  // namespace
}  // namespace synod::e2e
