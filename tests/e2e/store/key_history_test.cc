// Tests the History and RevisionAt calls, and `synodctl history`.
#include <nlohmann/json.hpp>
#include <string>

#include "absl/time/clock.h"
#include "gmock/gmock.h"
#include "synod/store/v1/store.grpc.pb.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

using ::testing::ContainsRegex;
using ::testing::HasSubstr;

struct DatedRevision {
  int64_t revision = 0;
  int64_t time_ms = 0;
};

// Waits until the newest version of `key` has a time.
DatedRevision AwaitDatedVersion(Client& client, const std::string& key) {
  store::v1::HistoryRequest request;
  request.set_key(key);
  store::v1::HistoryResponse response;
  const auto call = [&](grpc::ClientContext& context) {
    return store::v1::Store::Stub(client.channel()).History(&context, request, &response);
  };
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return client.RunWithContext({kTimeout}, call).ok() && !response.versions().empty() &&
           response.versions(0).time_ms() != 0;
  }));
  if (response.versions().empty()) return {};
  return {response.versions(0).kv().mod_revision(), response.versions(0).time_ms()};
}

DatedRevision PutDatedVersion(Client& client, const std::string& key, const std::string& value) {
  const int64_t start_ms = absl::ToUnixMillis(absl::Now());
  EXPECT_TRUE(client.Put(key, value, kTimeout).ok());
  const DatedRevision version = AwaitDatedVersion(client, key);
  EXPECT_GE(version.time_ms, start_ms);
  return version;
}

// Returns the revision, or the negated status code.
int64_t RevisionAtTime(Client& client, const std::string& prefix, int64_t time_ms) {
  store::v1::RevisionAtRequest request;
  request.set_prefix(prefix);
  request.set_time_ms(time_ms);
  store::v1::RevisionAtResponse response;
  const grpc::Status status = client.RunWithContext({kTimeout}, [&](grpc::ClientContext& context) {
    return store::v1::Store::Stub(client.channel()).RevisionAt(&context, request, &response);
  });
  return status.ok() ? response.revision() : -status.error_code();
}

TEST(KeyHistoryTest, TimesSurviveLossOfLeader) {
  Cluster cluster({});
  ASSERT_TRUE(cluster.AwaitAllReady(kTimeout));
  Client client(cluster.endpoint());
  const DatedRevision first = PutDatedVersion(client, "k", "1");
  cluster.KillNode(cluster.Leader());
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
  const DatedRevision second = PutDatedVersion(client, "k", "2");
  EXPECT_EQ(RevisionAtTime(client, "k", first.time_ms), first.revision);
  EXPECT_EQ(RevisionAtTime(client, "", second.time_ms), second.revision);
  EXPECT_EQ(RevisionAtTime(client, "", 1), -grpc::OUT_OF_RANGE);
  EXPECT_EQ(RevisionAtTime(client, "", 2 * second.time_ms), -grpc::INVALID_ARGUMENT);
}

// Tier: default
TEST(KeyHistoryTest, FollowsRangeToNewShard) {
  ShardedCluster cluster({.shards = 0, .cluster = {.nodes = 1, .security = kTlsAndExpiringTokens}});
  Client& client = cluster.client();
  const DatedRevision unchanged = PutDatedVersion(client, "a/unchanged", "v");
  ASSERT_TRUE(client.Put("a/k", "old\033[2J", kTimeout).ok());
  cluster.StartShard("s1");
  ASSERT_TRUE(cluster.AddShard("s1").ok());
  ASSERT_TRUE(cluster.Move("a/", "s1"));
  ASSERT_EQ(cluster.Ctl({"del", "a/", "a/l"}).exit_code, 0);
  const DatedRevision recreated = PutDatedVersion(client, "a/k", "new");

  EXPECT_THAT(cluster.Ctl({"history", "a/k"}).output,
              ContainsRegex("new.*\n.*deleted.*\n.*old\\\\x1b"));
  const auto json =
      nlohmann::json::parse(cluster.Ctl({"history", "a/k", "--limit=2", "-w", "json"}).output);
  EXPECT_EQ(json["versions"].size(), 2u);
  EXPECT_GT(json["next_revision"], 0);
  EXPECT_THAT(cluster.Ctl({"history", "a/missing"}).output, HasSubstr("no versions"));
  EXPECT_EQ(AwaitDatedVersion(client, "a/unchanged").time_ms, unchanged.time_ms);
  EXPECT_EQ(RevisionAtTime(client, "a/", unchanged.time_ms), unchanged.revision);
  EXPECT_EQ(RevisionAtTime(client, "", unchanged.time_ms), unchanged.revision);
  EXPECT_LT(RevisionAtTime(client, "", recreated.time_ms - 1), recreated.revision);
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return RevisionAtTime(client, "", absl::ToUnixMillis(absl::Now())) >= recreated.revision;
  }));

  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  EXPECT_EQ(RevisionAtTime(client, "a/", recreated.time_ms), recreated.revision);
  EXPECT_EQ(RevisionAtTime(client, "a/", unchanged.time_ms), -grpc::OUT_OF_RANGE);
  EXPECT_EQ(AwaitDatedVersion(client, "a/unchanged").time_ms, unchanged.time_ms);

  cluster.shard("s1").KillNode(1);
  EXPECT_GT(RevisionAtTime(client, "b/", absl::ToUnixMillis(absl::Now())), 0);
}

TEST(KeyHistoryTest, ResolvesTimeAtWhichAnotherShardWasDown) {
  ShardedCluster cluster({.shards = 1, .cluster = {.nodes = 1}});
  Client& client = cluster.client();
  ASSERT_TRUE(cluster.Move("b/", "s1"));
  cluster.shard("s1").KillNode(1);
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(client.Put("a/k", "old", kTimeout).ok());
  const DatedRevision good = PutDatedVersion(client, "a/k", "good");
  PutDatedVersion(client, "a/k", "bad");
  cluster.shard("s1").StartNode(1);
  EXPECT_TRUE(testing::Await(
      kTimeout, [&] { return RevisionAtTime(client, "", good.time_ms) == good.revision; }));
}

}  // namespace
}  // namespace synod::e2e
