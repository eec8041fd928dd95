// Tests the Shards service, and what nodes report about shards.
#include <string>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/await.h"
#include "tests/support/incompressible.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

class ShardAdminTest : public ::testing::Test {
 protected:
  using Code = grpc::StatusCode;
  using Stub = shardpb::Shards::Stub;

  static constexpr MoveOptions kNeverFreezes = {.observe = absl::Minutes(30), .force = false};

  static Code Add(const Endpoint& endpoint, const std::string& name, const std::string& url) {
    shardpb::AddShardRequest request;
    request.set_name(name);
    request.add_endpoints(url);
    return Client(endpoint).Call(&Stub::AddShard, request, {kTimeout}).error_code();
  }

  static std::string ValueOf(const Endpoint& endpoint, const std::string& key) {
    etcdserverpb::RangeResponse response;
    const grpc::Status status = Client(endpoint).Get(key, Read::kLinearizable, kTimeout, &response);
    if (!status.ok()) return CodeAndMessage(status);
    return response.kvs().empty() ? "missing" : response.kvs(0).value();
  }

  static std::string MetricsOf(const Cluster& shard) {
    return testing::HttpGet(shard.metrics_address(1), "/metrics").body;
  }

  static bool AwaitLog(const Cluster& shard, const std::string& pattern) {
    return testing::Await(kTimeout, [&] {
      return ::testing::Value(shard.LogOf(1), ::testing::ContainsRegex(pattern));
    });
  }
};

TEST_F(ShardAdminTest, AddsOnlyEmptyClustersUnderNewNames) {
  ShardedCluster cluster({.shards = 2, .add_shards = false});
  EXPECT_EQ(cluster.Map().version(), 0);
  const Endpoint root = cluster.endpoint();
  const std::string s1 = cluster.shard("s1").client_url(1);
  const std::string s2 = cluster.shard("s2").client_url(1);
  for (const char* name : {"", "a/b", "a\nb"})
    EXPECT_EQ(Add(root, name, s1), Code::INVALID_ARGUMENT);
  EXPECT_EQ(Add(root, "s1", "not a URL"), Code::INVALID_ARGUMENT);
  EXPECT_NE(Add(root, "root", s1), Code::OK);
  EXPECT_NE(Add(root, "s1", cluster.root().client_url(1)), Code::OK);
  EXPECT_NE(Add(root, "s1", "http://" + cluster.root().balancer_address()), Code::OK);

  ASSERT_TRUE(cluster.AddShard("s1").ok());
  EXPECT_EQ(Add(root, "s1", s1), Code::OK);
  EXPECT_NE(Add(root, "other", s1), Code::OK);
  EXPECT_NE(Add(root, "s1", s2), Code::OK);
  EXPECT_EQ(Add(cluster.shard("s1").endpoint(1), "s2", s2), Code::FAILED_PRECONDITION);
  ASSERT_TRUE(Client(cluster.shard("s2").endpoint(1)).Put("key", "value", kTimeout).ok());
  EXPECT_EQ(Add(root, "s2", s2), Code::FAILED_PRECONDITION);
  EXPECT_EQ(cluster.Map().shards_size(), 2);
}

TEST_F(ShardAdminTest, RequiresTheRootRoleAndAuditsChanges) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = {.auth = true}}});
  ASSERT_EQ(cluster.Ctl({"user", "add", "plain:secret"}).exit_code, 0);
  Endpoint endpoint = cluster.endpoint();
  endpoint.credentials.user = "plain";
  Client user(endpoint);
  for (const grpc::Status& status :
       {user.Call(&Stub::AddShard, {}, {kTimeout}), user.Call(&Stub::RemoveShard, {}, {kTimeout}),
        user.Call(&Stub::StartMove, {}, {kTimeout}), user.Call(&Stub::CheckMove, {}, {kTimeout}),
        user.Call(&Stub::AbortMove, {}, {kTimeout}), user.Call(&Stub::ListShards, {}, {kTimeout})})
    EXPECT_EQ(status.error_code(), Code::PERMISSION_DENIED);
  EXPECT_TRUE(AwaitLog(cluster.root(), "AddShard outcome=success user=root .* shard=s1"));
  EXPECT_TRUE(AwaitLog(cluster.root(), "RemoveShard outcome=denied user=plain"));
  EXPECT_TRUE(AwaitLog(cluster.shard("s1"), "ShardJoin outcome=success"));
}

TEST_F(ShardAdminTest, AbortKeepsTheOwner) {
  ShardedCluster cluster;
  ASSERT_TRUE(cluster.client().Put("/a1", "old", kTimeout).ok());
  EXPECT_FALSE(cluster.StartMove("/a", "unknown").ok());
  EXPECT_EQ(cluster.StartMove("", "s1").error_code(), Code::INVALID_ARGUMENT);
  EXPECT_EQ(cluster.StartMove("/a/", "s1", kNeverFreezes).error_code(), Code::INVALID_ARGUMENT);

  ASSERT_TRUE(cluster.StartMove("/a", "s1", kNeverFreezes).ok());
  EXPECT_TRUE(cluster.StartMove("/a", "s1", kNeverFreezes).ok());
  EXPECT_EQ(cluster.StartMove("/b", "s1").error_code(), Code::ABORTED);
  EXPECT_FALSE(cluster.RemoveShard("s1").ok());
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return ::testing::Value(MetricsOf(cluster.root()),
                            HasSubstr("\nsynod_shard_move_copied_keys 1"));
  }));
  EXPECT_THAT(MetricsOf(cluster.shard("s1")), HasSubstr("synod_shard_ranges{phase=\"copying\"} 1"));

  ASSERT_TRUE(cluster.AbortMove("/a").ok());
  EXPECT_TRUE(cluster.AbortMove("/a").ok());
  EXPECT_EQ(cluster.AwaitMove().state(), shardpb::Move::ABORTED);
  EXPECT_EQ(ValueOf(cluster.root().endpoint(1), "/a1"), "old");

  // The aborted copy must not bring a deleted key back.
  ASSERT_EQ(cluster.Ctl({"del", "/a1"}).exit_code, 0);
  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  EXPECT_EQ(ValueOf(cluster.shard("s1").endpoint(1), "/a1"), "missing");
  EXPECT_EQ(cluster.AbortMove("/a").error_code(), Code::FAILED_PRECONDITION);
  EXPECT_FALSE(cluster.StartMove("/ab", "root").ok());
}

TEST_F(ShardAdminTest, AbortsAMoveBeforeItFillsTheDestination) {
  ShardedCluster cluster({.shard_flags = {"--quota-backend-bytes=4000000"}});
  for (int i = 0; i < 16; ++i)
    ASSERT_TRUE(cluster.client()
                    .Put(absl::StrCat("/a", i), testing::IncompressibleText(kMiB / 2), kTimeout)
                    .ok());
  ASSERT_TRUE(cluster.Move("/b", "s1"));
  ASSERT_TRUE(cluster.StartMove("/a", "s1").ok());
  EXPECT_THAT(cluster.AwaitMove().error(), HasSubstr("does not fit"));
  EXPECT_TRUE(cluster.client().Put("/b1", "value", kTimeout).ok());
}

TEST_F(ShardAdminTest, ClientsThatWouldBreakAbortAMove) {
  ShardedCluster cluster;
  shardpb::CheckMoveRequest request;
  request.set_id(1);
  request.mutable_move()->set_prefix("/a");
  request.mutable_move()->set_destination("s1");
  const auto conflicts = [&] {
    shardpb::CheckMoveResponse response;
    EXPECT_TRUE(cluster.client().Call(&Stub::CheckMove, request, {kTimeout}, &response).ok());
    std::set<std::string> lines;
    for (const shardpb::Conflict& conflict : response.conflicts())
      lines.insert(absl::StrCat(conflict.method(), " ", conflict.key(), " ", conflict.address()));
    return lines;
  };
  std::set<std::string> found;
  cluster.client().Watch("/", 0, kTimeout, [&](const auto&) {
    EXPECT_EQ(conflicts().size(), 1u);
    etcdserverpb::RangeResponse all;
    EXPECT_TRUE(cluster.client().List("/", Read::kLinearizable, kTimeout, &all).ok());
    EXPECT_TRUE(cluster.client().Put("/a1", "routed", kTimeout).ok());
    EXPECT_TRUE(Client(cluster.root().endpoint(1)).Put("/a2", "direct", kTimeout).ok());
    found = conflicts();
    EXPECT_TRUE(cluster.StartMove("/a", "s1", kNeverFreezes).ok());
    EXPECT_EQ(cluster.AwaitMove().state(), shardpb::Move::ABORTED);
    return false;
  });
  EXPECT_THAT(found,
              ::testing::ElementsAre("Put /a2 127.0.0.1", "Watch / 127.0.0.1 via 127.0.0.1"));
}

TEST_F(ShardAdminTest, RemovesAShardOnceItsRangeHasReturned) {
  // A shard imports a value even if its clients could not write it.
  ShardedCluster cluster({.cluster = {.nodes = 1, .node_flags = {"--max-request-bytes=10485760"}},
                          .shard_flags = {"--max-request-bytes=65536"}});
  const std::string value(10 * kMiB - 100, 'v');
  ASSERT_TRUE(Client(cluster.root().endpoint(1)).Put("/a1", value, kTimeout).ok());
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  EXPECT_EQ(cluster.RemoveShard("unknown").error_code(), Code::NOT_FOUND);
  EXPECT_FALSE(cluster.RemoveShard("root").ok());
  EXPECT_EQ(cluster.RemoveShard("s1").error_code(), Code::FAILED_PRECONDITION);
  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  ASSERT_TRUE(cluster.Move("/a", "root"));
  EXPECT_FALSE(cluster.RemoveShard("s1").ok()) << "the shard still serves the range's history";
  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  ASSERT_TRUE(cluster.RemoveShard("s1").ok());

  cluster.shard("s1").StopNodes();
  EXPECT_TRUE(ValueOf(cluster.endpoint(), "/a1") == value);
  EXPECT_EQ(cluster.Ctl({"del", "", "--prefix"}).output, "1\n");
  EXPECT_THAT(MetricsOf(cluster.root()), Not(HasSubstr("synod_shard_info")));
}

TEST_F(ShardAdminTest, DiscardsTheRangesOfALostShard) {
  ShardedCluster cluster({.shards = 2});
  for (const char* key : {"/a1", "/b1", "/c1"})
    ASSERT_TRUE(cluster.client().Put(key, "old", kTimeout).ok());
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  ASSERT_TRUE(cluster.Move("/b", "s2"));
  EXPECT_EQ(cluster.RemoveShard("s1", /*discard_data=*/true).error_code(),
            Code::FAILED_PRECONDITION)
      << "the shard is still running";
  etcdserverpb::RangeResponse before;
  ASSERT_TRUE(cluster.client().Get("/a1", Read::kLinearizable, kTimeout, &before).ok());

  cluster.shard("s1").KillNode(1);
  ASSERT_EQ(CodeAndMessage(cluster.RemoveShard("s1", /*discard_data=*/true)), "0 ");
  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return ValueOf(cluster.endpoint(), "/a1") == "missing"; }));
  EXPECT_EQ(ValueOf(cluster.endpoint(), "/b1"), "old");
  EXPECT_EQ(ValueOf(cluster.endpoint(), "/c1"), "old");
  EXPECT_TRUE(cluster.client().Put("/a1", "new", kTimeout).ok());
  int64_t compact_revision = 0;
  cluster.client().Watch("/a", before.header().revision() + 1, kTimeout, [&](const auto& response) {
    compact_revision = response.compact_revision();
    return !response.canceled() && response.events().empty();
  });
  EXPECT_GT(compact_revision, before.header().revision()) << "watchers must list the keys again";
}

TEST_F(ShardAdminTest, BothEndsReportABrokenLink) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .delayed_node = 1}});
  for (const std::string& name : cluster.names())
    cluster.shard(name).delay_proxy().SetDelay(absl::Hours(1));
  EXPECT_TRUE(AwaitLog(cluster.root(), "condition=shard_unreachable shard=s1"));
  EXPECT_TRUE(AwaitLog(cluster.shard("s1"), "condition=root_unreachable"));
  EXPECT_THAT(MetricsOf(cluster.root()), HasSubstr("synod_shard_reachable{target_shard=\"s1\"} 0"));
}

TEST_F(ShardAdminTest, NewMapCausesAView) {
  ShardedCluster cluster;
  grpc::ClientContext context;
  context.set_deadline(absl::ToChronoTime(absl::Now() + kTimeout));
  cluster::v1::WatchViewRequest request;
  request.set_interval_ms(3'600'000);
  cluster::v1::Cluster::Stub stub(OpenChannel(cluster.shard("s1").endpoint(1)));
  const auto stream = stub.WatchView(&context, request);
  cluster::v1::View view;
  ASSERT_TRUE(stream->Read(&view));
  EXPECT_EQ(view.shard_name(), "s1");
  EXPECT_EQ(view.shard_map().shards_size(), 2);
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  while (view.shard_map().move().state() != shardpb::Move::COMPLETED)
    ASSERT_TRUE(stream->Read(&view));
  context.TryCancel();
}

// Tier: full
TEST_F(ShardAdminTest, MoveNeedsToObserveEveryRunningMember) {
  ShardedCluster cluster({.cluster = {.nodes = 3}, .shard_nodes = 1});
  Cluster& root = cluster.root();
  ASSERT_TRUE(root.MoveLeader(1, kTimeout));
  root.KillNode(3);
  root.StartNode(3,
                 {"--advertise-client-urls=http://" + testing::Loopback(testing::FreePorts(1)[0])});
  ASSERT_TRUE(
      testing::Await(kTimeout, [&] { return ValueOf(root.endpoint(3), "/k") == "missing"; }));
  ASSERT_TRUE(cluster.StartMove("/app", "s1", kNeverFreezes).ok());
  EXPECT_THAT(cluster.AwaitMove().error(), HasSubstr("cannot observe the clients of member n3"));

  root.KillNode(3);  // A member that is down has no clients.
  ASSERT_TRUE(cluster.StartMove("/other", "s1", {.force = false}).ok());
  EXPECT_EQ(cluster.AwaitMove().state(), shardpb::Move::COMPLETED);
}

}  // namespace
}  // namespace synod::e2e
