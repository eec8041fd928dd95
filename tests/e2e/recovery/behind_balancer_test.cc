// Tests that clients stay behind their balancers, and that a balancer stays with its cluster.
#include <filesystem>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"
#include "tests/e2e/recovery/bare_connection.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/process.h"

namespace synod::e2e {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::UnorderedElementsAre;

// Returns the endpoints that etcd's Go client uses after Sync(), and etcdctl with --cluster.
std::vector<std::string> SyncedEndpoints(const Endpoint& endpoint) {
  etcdserverpb::MemberListResponse list;
  EXPECT_EQ(StatusText(Client(endpoint).MemberList(kTimeout, &list)), "OK");
  std::vector<std::string> urls;
  for (const etcdserverpb::Member& member : list.members())
    urls.insert(urls.end(), member.clienturls().begin(), member.clienturls().end());
  return urls;
}

testing::ProcessResult RunCtl(const Cluster& cluster, const std::vector<std::string>& arguments) {
  return testing::RunToCompletion(cluster.CtlCommand(Program("synodctl"), 0, arguments), kTimeout);
}

// Tier: default
TEST(MemberListTest, NamesEachBalancerOnceAndNoNode) {
  // With authentication, the nodes list only the balancers that they trust.
  Cluster cluster(
      {.nodes = 3, .node_flags = {"--trusted-balancer-cn=balancer"}, .security = kTlsAndAuth});
  const std::string url = "https://" + cluster.balancer_address();
  EXPECT_THAT(SyncedEndpoints(cluster.endpoint()), ElementsAre(url));

  const Endpoint other = cluster.StartOtherBalancer();
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return ::testing::Value(SyncedEndpoints(cluster.endpoint()),
                            UnorderedElementsAre(url, "https://" + other.address));
  }));

  cluster.KillBalancer();
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return ::testing::Value(SyncedEndpoints(other), ElementsAre("https://" + other.address));
  }));
}

TEST(MemberListTest, SynodctlReachesEachMemberDespiteAdvertisedUrls) {
  Cluster cluster({.nodes = 3, .balancer_flags = {"--advertise-client-urls=http://127.0.0.1:1"}});
  ASSERT_TRUE(cluster.AwaitAllReady(kTimeout));
  cluster.KillNode(3);
  EXPECT_THAT(SyncedEndpoints(cluster.endpoint()), ElementsAre("http://127.0.0.1:1"));
  const testing::ProcessResult health = RunCtl(cluster, {"endpoint", "health", "--cluster"});
  EXPECT_THAT(health.error, HasSubstr(cluster.node_address(3) + " is unhealthy"));
}

TEST(MemberListTest, SynodctlDoesNotSkipVoterWithoutUrlSilently) {
  Cluster cluster({.nodes = 3});
  for (const int node : cluster.members()) cluster.KillNode(node);
  for (const int node : {1, 2}) cluster.StartNode(node);
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
  const testing::ProcessResult health = RunCtl(cluster, {"endpoint", "health", "--cluster"});
  EXPECT_EQ(health.exit_code, 1);
  EXPECT_THAT(health.error, HasSubstr("whose client URLs are unknown"));
}

TEST(MemberListTest, OrdinaryUserCannotAnnounceBalancer) {
  const Cluster cluster({.nodes = 1, .security = {.auth = true}});
  ASSERT_EQ(RunCtl(cluster, {"user", "add", "app:secret"}).exit_code, 0);
  Endpoint node = cluster.endpoint(1);
  node.credentials.user = "app";
  node.credentials.password = "secret";
  const BareConnection connection(node);
  const auto context = connection.NewContext();
  context->AddMetadata("synod-balancer-url", "http://127.0.0.1:1");
  const auto stub = synod::cluster::v1::Cluster::NewStub(connection.channel());
  const auto stream = stub->WatchView(context.get(), {});
  synod::cluster::v1::View view;
  ASSERT_TRUE(stream->Read(&view));
  ASSERT_FALSE(view.has_restriction());
  EXPECT_THAT(SyncedEndpoints(cluster.endpoint()),
              ElementsAre("http://" + cluster.balancer_address()));
  context->TryCancel();
}

class WipedClusterTest : public ::testing::Test {
 protected:
  void SetUp() override {
    ASSERT_EQ(StatusText(client_.Put("key", "value", kTimeout)), "OK");
    backup_ = cluster_.SaveBackup();
    for (const int node : cluster_.members()) cluster_.KillNode(node);
    for (const int node : cluster_.members()) {
      std::filesystem::remove_all(cluster_.data_dir(node));
      cluster_.StartNode(node);
    }
    grpc::Status status;
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      status = client_.Put("other", "", absl::Seconds(1));
      return status.ok() || absl::StrContains(status.error_message(), "synodctl lb adopt");
    }));
    ASSERT_EQ(status.error_code(), grpc::StatusCode::UNAVAILABLE);
    error_ = status.error_message();
  }

  int64_t CountKeys() {
    EXPECT_TRUE(cluster_.AwaitServing(kTimeout));
    etcdserverpb::RangeResponse response;
    EXPECT_EQ(StatusText(client_.Get("key", Read::kLinearizable, kTimeout, &response)), "OK");
    return response.count();
  }

  Cluster cluster_{{.nodes = 3}};
  Client client_{cluster_.endpoint()};
  std::string backup_;
  std::string error_;
};

// Tier: default
TEST_F(WipedClusterTest, CallsFailUntilBackupIsRestored) {
  cluster_.RestoreFrom(backup_);
  EXPECT_EQ(CountKeys(), 1);
}

TEST_F(WipedClusterTest, CallsFailUntilEmptyClusterIsAdopted) {
  const std::string command = "lb adopt ";
  const std::string uuid = error_.substr(error_.find(command) + command.size(), 36);
  const testing::ProcessResult result =
      RunCtl(cluster_, {"lb", "adopt", uuid, "--admin=" + cluster_.admin_grpc_address()});
  ASSERT_EQ(result.exit_code, 0) << result.error;
  EXPECT_EQ(CountKeys(), 0);
}

}  // namespace
}  // namespace synod::e2e
