// Tests that a balancer with default flags looks like a single member to its clients.
#include <csignal>
#include <set>
#include <string>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "nlohmann/json.hpp"
#include "tests/e2e/sharding/calls.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e::calls {
namespace {

using ::testing::HasSubstr;

// One follower applies the log late, so only a watcher that waits for its member starts after the
// client's last write. Like etcd's Go client, the test reuses a stream for later watchers.
TEST(OneAddressTest, NewWatcherSkipsWritesThatClientHasCompleted) {
  Cluster cluster({.balancer_flags = {"--policy=round_robin"}, .relay_peers = true});
  ASSERT_TRUE(cluster.AwaitAllReady(kTimeout));
  cluster.peer_relay(cluster.Leader() % 3 + 1).SetDelay(absl::Milliseconds(100));
  Client client(cluster.endpoint());
  etcdserverpb::Watch::Stub stub(client.channel());
  for (std::set<uint64_t> members; members.size() < 3;) {
    grpc::ClientContext context;
    context.set_deadline(absl::ToChronoTime(absl::Now() + kTimeout));
    const auto stream = stub.Watch(&context);
    for (const char* key : {"first", "second"}) {
      RevisionOfPut(client, key, "before");
      etcdserverpb::WatchRequest request;
      request.mutable_create_request()->set_key(key);
      etcdserverpb::WatchResponse response;
      ASSERT_TRUE(stream->Write(request) && stream->Read(&response) && response.created());
      RevisionOfPut(client, key, "after");
      ASSERT_TRUE(stream->Read(&response) && !response.events().empty());
      ASSERT_EQ(response.events(0).kv().value(), "after");
      members.insert(response.header().member_id());
    }
    context.TryCancel();
  }
}

TEST(OneAddressTest, StatusOfLaggingMemberCoversCompletedWrites) {
  Cluster cluster({.relay_peers = true});
  ASSERT_TRUE(cluster.MoveLeader(1, kTimeout) && cluster.AwaitAllReady(kTimeout));
  for (const char* name : {"n1", "n2"}) {
    const testing::Command drain{
        {Program("synodctl"), "lb", "drain", name, "--admin=" + cluster.admin_grpc_address()}};
    ASSERT_EQ(testing::RunToCompletion(drain, kTimeout).exit_code, 0);
  }
  Client leader(cluster.endpoint(1));
  Client client(cluster.endpoint());
  cluster.peer_relay(3).SetDelay(absl::Milliseconds(200));
  for (int i = 0; i < 3; ++i) {
    const int64_t written = RevisionOfPut(leader, "k");
    const auto status = Do(client, &etcdserverpb::Maintenance::Stub::Status, {});
    EXPECT_NE(status.header().member_id(), status.leader());
    EXPECT_EQ(status.header().revision(), written);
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

TEST(OneAddressTest, MemberWithWrongClockAcceptsTokensFromItsFirstCall) {
  Cluster cluster(
      {.node_flags = {"--auth-token-ttl=300"}, .security = {.auth = true}, .skewed_node = 3});
  const std::string token = LogIn(cluster.endpoint(1), "root");
  const auto first_result_after_restart = [&] {
    cluster.KillNode(3);
    cluster.StartNode(3);
    std::string result;
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      result = TryWithToken(cluster.endpoint(3), token, kRange, RangeOf("k"));
      return !result.starts_with(absl::StrCat(grpc::StatusCode::UNAVAILABLE, " "));
    }));
    return result;
  };
  EXPECT_EQ(first_result_after_restart(), "0 ");
  cluster.KillNode(2);  // The two remaining clocks disagree.
  EXPECT_EQ(first_result_after_restart(), "0 ");
}

TEST(OneAddressTest, MemberWithWrongClockIssuesNoLongLivedTokenAfterItsStart) {
  Cluster cluster(
      {.node_flags = {"--auth-token-ttl=300"}, .security = {.auth = true}, .skewed_node = 3});
  const auto expiry_of = [](const std::string& token) {
    const std::vector<std::string> parts = absl::StrSplit(token, '.');
    std::string claims;
    EXPECT_TRUE(absl::WebSafeBase64Unescape(parts.at(1), &claims));
    return nlohmann::json::parse(claims).at("exp").get<int64_t>();
  };
  etcdserverpb::AuthenticateRequest request;
  request.set_name("root");
  request.set_password("secret");
  Endpoint skewed = cluster.endpoint(3);
  skewed.credentials.user.clear();

  cluster.KillNode(3);
  cluster.StartNode(3);
  etcdserverpb::AuthenticateResponse first;
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    grpc::ClientContext context;
    return etcdserverpb::Auth::Stub(Client(skewed).channel())
        .Authenticate(&context, request, &first)
        .ok();
  }));
  // The margin is half of the skew.
  EXPECT_NEAR(expiry_of(first.token()), expiry_of(LogIn(cluster.endpoint(1), "root")), 300);
}

TEST(OneAddressTest, MemberListOfShardedClusterNamesBalancer) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = {.tls = true}}, .add_shards = false});
  const auto listed_url = [&] {
    return Do(cluster.client(), &etcdserverpb::Cluster::Stub::MemberList, {})
        .members(0)
        .clienturls(0);
  };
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

// The balancer sends the renewal on a connection that drops it, and cannot know that it was lost.
TEST(OneAddressTest, JsonRenewalSurvivesLossOfItsConnection) {
  Cluster cluster({.nodes = 1, .balancer_flags = {"--threads=1"}, .delayed_node = 1});
  ASSERT_TRUE(Client(cluster.endpoint()).LeaseGrant(1, 600, kTimeout).ok());
  for (int i = 0; i < 2; ++i) {
    if (i > 0) cluster.delay_proxy().Freeze();
    EXPECT_THAT(PostJson(cluster.balancer_address() + "/v3/lease/keepalive", R"({"ID":"1"})"),
                ::testing::AllOf(HasSubstr(R"("TTL":"600")"), ::testing::Not(HasSubstr("error"))));
  }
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
