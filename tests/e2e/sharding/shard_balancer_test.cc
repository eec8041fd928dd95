// Tests that the balancer hides moves, and that an outage of one shard does not affect the others.
#include <atomic>
#include <nlohmann/json.hpp>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

// Each thread writes its own key under "/a". The version of a key counts the executed writes, so a
// write that is lost or repeated fails the test, as does any failed call.
class CountingWriters {
 public:
  explicit CountingWriters(const Endpoint& endpoint) {
    for (int i = 0; i < kWriters; ++i)
      threads_.emplace_back([this, endpoint, i](std::stop_token stop) { Run(endpoint, i, stop); });
  }

  // Waits until every thread has completed a write that began after this call.
  bool AwaitProgress() const {
    return std::ranges::all_of(counts_, [](const std::atomic<int64_t>& count) {
      const int64_t target = count + 2;
      return testing::Await(kTimeout, [&] { return count >= target; });
    });
  }

 private:
  static constexpr int kWriters = 6;

  void Run(const Endpoint& endpoint, int index, const std::stop_token& stop) {
    Client client(endpoint);
    etcdserverpb::KV::Stub stub(client.channel());
    etcdserverpb::PutRequest request;
    request.set_key(absl::StrCat("/a/", index));
    request.set_value(std::string(200, 'v'));
    request.set_prev_kv(true);
    while (!stop.stop_requested()) {
      etcdserverpb::PutResponse response;
      const grpc::Status status =
          client.RunWithContext({kTimeout}, [&](grpc::ClientContext& context) {
            // The balancer cannot read the key of a compressed request.
            if (index == 0) context.set_compression_algorithm(GRPC_COMPRESS_GZIP);
            return stub.Put(&context, request, &response);
          });
      ASSERT_EQ(CodeAndMessage(status), "0 ");
      ASSERT_EQ(response.prev_kv().version(), counts_[index]++);
    }
  }

  std::atomic<int64_t> counts_[kWriters] = {};
  std::vector<std::jthread> threads_;
};

nlohmann::json BalancerState(ShardedCluster& cluster) {
  return nlohmann::json::parse(testing::HttpGet(cluster.root().admin_address(), "/state").body);
}

void RestartLeader(Cluster& shard) {
  int leader = 0;
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return (leader = shard.Leader()) != 0; }));
  shard.KillNode(leader);
  shard.StartNode(leader);
}

TEST(ShardBalancerTest, WritesExecuteExactlyOnceWhileLeadersDieDuringMoves) {
  ShardedCluster cluster({.cluster = {.nodes = 3}});
  const CountingWriters writers(cluster.endpoint());
  for (const auto& [destination, victim] :
       {std::pair("s1", "root"), {"root", "s1"}, {"s1", "s1"}, {"root", "root"}}) {
    ASSERT_TRUE(writers.AwaitProgress());
    ASSERT_EQ(CodeAndMessage(cluster.StartMove("/a", destination)), "0 ");
    RestartLeader(cluster.shard(victim));
    ASSERT_EQ(cluster.AwaitMove().state(), shardpb::Move::COMPLETED);
    ASSERT_TRUE(writers.AwaitProgress());
    ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  }
}

TEST(ShardBalancerTest, HidesMovesAndRemovalOfShardWithTlsAndAuthentication) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndAuth}});
  const CountingWriters writers(cluster.endpoint());
  for (const char* destination : {"s1", "root"}) {
    ASSERT_TRUE(writers.AwaitProgress());
    ASSERT_TRUE(cluster.Move("/a", destination));
    ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  }
  ASSERT_EQ(CodeAndMessage(cluster.RemoveShard("s1")), "0 ");
  EXPECT_TRUE(writers.AwaitProgress());
}

TEST(ShardBalancerTest, NewClientsLogInAndWriteWhileRootIsDown) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndAuth}});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  cluster.root().KillNode(1);
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return BalancerState(cluster)["leader"] == ""; }));
  EXPECT_TRUE(CountingWriters(cluster.endpoint()).AwaitProgress());
}

TEST(ShardBalancerTest, ReportsDeadShardAndKeepsServingOthers) {
  ShardedCluster cluster({.shards = 2});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  ASSERT_TRUE(cluster.Move("/b\xff", "s2"));
  cluster.shard("s2").KillNode(1);
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return BalancerState(cluster)["diagnosis"]["verdict"] == "critical"; }));
  nlohmann::json state = BalancerState(cluster);
  EXPECT_THAT(state["diagnosis"]["summary"].get<std::string>(), HasSubstr("s2"));
  EXPECT_EQ(state["sharding"]["ranges"][1]["prefix"], "/b\\xff");
  for (const char* path : {"/readyz", "/health"})
    EXPECT_EQ(testing::HttpGet(cluster.root().admin_address(), path).status, 200);
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return cluster.client()
        .Put("/b\xff", "v", absl::Milliseconds(500))
        .error_message()
        .starts_with("synod-balancer: shard s2: no quorum");
  }));
  EXPECT_EQ(CodeAndMessage(cluster.client().Put("/c", "v", kTimeout)), "0 ");

  cluster.root().KillNode(1);
  EXPECT_EQ(CodeAndMessage(cluster.client().Put("/a", "v", kTimeout)), "0 ");
  EXPECT_EQ(testing::HttpGet(cluster.root().admin_address(), "/readyz").status, 200);
}

}  // namespace
}  // namespace synod::e2e
