// Tests that a balancer with default flags looks like a single member to its clients.
#include <csignal>
#include <string>

#include "absl/strings/str_cat.h"
#include "tests/e2e/sharding/calls.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e::calls {
namespace {

using ::testing::HasSubstr;

// Each follower applies the log late, so only a watcher that waits for its member starts after the
// client's last write.
TEST(OneAddressTest, NewWatcherSkipsWritesThatClientHasCompleted) {
  Cluster cluster({.balancer_flags = {"--policy=round_robin"}, .relay_peers = true});
  const int leader = cluster.Leader();
  cluster.peer_relay(leader % 3 + 1).SetDelay(absl::Milliseconds(100));
  Client client(cluster.endpoint());
  for (int i = 0; i < 12; ++i) {
    RevisionOfPut(client, "k", "before");
    std::string first;
    client.Watch("k", /*revision=*/0, kTimeout, [&](const etcdserverpb::WatchResponse& response) {
      if (response.created()) RevisionOfPut(client, "k", "after");
      if (!response.events().empty()) first = response.events(0).kv().value();
      return first.empty();
    });
    ASSERT_EQ(first, "after");
    const int64_t written = RevisionOfPut(client, "k");
    ASSERT_EQ(Do(client, &etcdserverpb::Maintenance::Stub::Status, {}).header().revision(),
              written);
  }
}

TEST(OneAddressTest, TokensAreValidOnMemberWithWrongClock) {
  Cluster cluster(
      {.node_flags = {"--auth-token-ttl=300"}, .security = {.auth = true}, .skewed_node = 3});
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return cluster.LogOf(3).find("condition=clock_skew") != std::string::npos;
  }));
  for (const int issuer : cluster.members()) {
    const std::string token = LogIn(cluster.endpoint(issuer), "root");
    for (const int node : cluster.members())
      EXPECT_EQ(TryWithToken(cluster.endpoint(node), token, kRange, RangeOf("k")), "0 ");
  }
}

TEST(OneAddressTest, MemberListOfShardedClusterNamesBalancer) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = {.tls = true}}, .add_shards = false});
  const auto listed_url = [&] {
    return Do(cluster.client(), &etcdserverpb::Cluster::Stub::MemberList, {})
        .members(0)
        .clienturls(0);
  };
  EXPECT_EQ(listed_url(), cluster.root().client_url(1));
  ASSERT_TRUE(cluster.AddShard("s1").ok());
  EXPECT_EQ(listed_url(), "https://" + cluster.root().balancer_address());
  // The operator's commands still reach the nodes.
  EXPECT_THAT(RunShardedCtl(cluster, {"member", "list"}), HasSubstr(cluster.root().client_url(1)));
  EXPECT_THAT(RunShardedCtl(cluster, {"endpoint", "status", "--cluster"}),
              HasSubstr(cluster.root().node_address(1)));
}

TEST(OneAddressTest, JsonClientFromBeforeFirstShardDoesNotAbortMove) {
  ShardedCluster cluster({.add_shards = false});
  const std::string url = "http://" + cluster.root().balancer_address();
  EXPECT_THAT(PostJson(url + "/v3/cluster/member/list", "{}"),
              HasSubstr(absl::StrCat(R"("clientURLs":[")", url, R"("])")));
  const testing::TempDir directory;
  const testing::Process watch({{"curl", "-sN", "--noproxy", "*", url + "/v3/watch", "-d",
                                 R"({"create_request":{"key":"L2FwcC9r"}})"}},  // "/app/k"
                               directory / "watch.log");
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return testing::ReadFile(directory / "watch.log").find("created") != std::string::npos;
  }));
  ASSERT_TRUE(cluster.AddShard("s1").ok());
  EXPECT_TRUE(cluster.Move("/app", "s1", {.force = false}));
}

TEST(OneAddressTest, JsonRenewalSurvivesLossOfItsNode) {
  Cluster cluster({});
  ASSERT_TRUE(Client(cluster.endpoint()).LeaseGrant(1, 600, kTimeout).ok());
  const int leader = cluster.Leader();
  cluster.process(leader).Signal(SIGSTOP);
  EXPECT_THAT(PostJson(cluster.balancer_address() + "/v3/lease/keepalive", R"({"ID":"1"})"),
              ::testing::AllOf(HasSubstr(R"("TTL":"600")"), ::testing::Not(HasSubstr("error"))));
  cluster.process(leader).Signal(SIGCONT);
}

TEST(OneAddressTest, RegistryFollowsItsPrefixToAnotherShard) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = {.auth = true}}});
  testing::WriteFile(cluster.root().balancer_config_path(),
                     "pools: {a: {backends: 'etcd:///services/a', health-check: false}}\n"
                     "routes: [{name: [{service: test.A}], pool: a}]");
  cluster.root().balancer().Signal(SIGHUP);
  const auto register_and_await = [&](const std::string& address) {
    RevisionOfPut(cluster.client(), "services/a/" + address,
                  absl::StrCat(R"({"Addr":")", address, R"("})"));
    return testing::Await(kTimeout, [&] {
      const std::string state =
          testing::HttpGet(cluster.root().admin_address(), "/state?pool=a").body;
      return state.find(address) != std::string::npos;
    });
  };
  ASSERT_TRUE(register_and_await("127.0.0.1:11"));
  ASSERT_TRUE(cluster.Move("services", "s1", {.force = false}));
  EXPECT_TRUE(register_and_await("127.0.0.1:12"));
}

}  // namespace
}  // namespace synod::e2e::calls
