// Finds the sources of load and of range deletes in a sharded cluster.
#include <cmath>
#include <csignal>
#include <nlohmann/json.hpp>
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

// Returns a line with the writes and the owners of each entry, and a line with the missing members.
std::string SummarizeTop(const ShardedCluster& cluster, const std::string& by) {
  const auto result =
      cluster.Ctl({"top", "--by=" + by, "/", "--depth=1", "--window=1m", "-n1", "-wjson"});
  if (result.output.empty()) return result.error;
  auto sample = nlohmann::json::parse(result.output);
  EXPECT_EQ(result.exit_code, sample["missing"].empty() ? 0 : 2);
  std::string summary;
  for (auto& entry : sample["entries"]) {
    absl::StrAppend(&summary, entry["name"].get<std::string>(), " ",
                    std::lround(entry["writes_per_second"].get<double>() * 60), " ",
                    entry["shards"].dump(), "\n");
  }
  return summary + "missing " + sample["missing"].dump();
}

// Polls, because a busy machine can make any member miss the deadline.
void ExpectTop(const ShardedCluster& cluster, const std::string& by, const std::string& text) {
  std::string summary;
  testing::Await(kTimeout,
                 [&] { return absl::StrContains(summary = SummarizeTop(cluster, by), text); });
  EXPECT_THAT(summary, HasSubstr(text));
}

TEST(TopByTest, AddsUpAllMembersOfAllShardsAndNamesMissingOnes) {
  ShardedCluster cluster({.cluster = {.nodes = 3}});
  Cluster& shard = cluster.shard("s1");
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  for (int node = 1; node <= 3; ++node) {
    ASSERT_TRUE(Client(cluster.root().endpoint(node)).Put("/b/1", "v", kTimeout).ok());
    for (const char* key : {"/a/1", "/a/2"})
      ASSERT_TRUE(Client(shard.endpoint(node)).Put(key, "v", kTimeout).ok());
  }
  ExpectTop(cluster, "prefix", "/a/ 6 [\"s1\"]\n/b/ 3 [\"root\"]\nmissing []");
  ExpectTop(cluster, "client", "127.0.0.1 9 ");
  ExpectTop(cluster, "method", "Put 9 ");

  const int follower = shard.Leader() == 3 ? 2 : 3;
  shard.process(follower).Signal(SIGSTOP);
  ExpectTop(cluster, "prefix", absl::StrCat("missing [\"s1/n", follower, "\"]"));
  for (int node = 1; node <= 3; ++node) shard.KillNode(node);
  ExpectTop(cluster, "prefix", "/b/ 3 [\"root\"]\nmissing [\"s1\"]");
}

// Tier: default
TEST(TopByTest, ShardReportsUserOfLoadAndOfRangeDelete) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndExpiringTokens}});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  for (const char* key : {"/a/1", "/a/\033[2J"})
    ASSERT_TRUE(cluster.client().Put(key, "v", kTimeout).ok());
  ExpectTop(cluster, "user", "root ");
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(cluster.Ctl({"top", "--by=prefix", "--window=1m", "-n1"}).output,
                             "  s1       $'/a/\\x1b[2J'\n");
  }));

  const auto result = cluster.Ctl({"del", "/a/", "--prefix", "-wjson"});
  ASSERT_EQ(result.exit_code, 0) << result.error;
  const std::string record = "key=/a/ range_end=/a0 deleted=2 revision=" +
                             nlohmann::json::parse(result.output)["header"]["revision"].dump();
  const Cluster& shard = cluster.shard("s1");
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return absl::StrContains(shard.LogOf(1), record); }));
  EXPECT_THAT(shard.LogOf(1), HasSubstr("action=DeleteRange outcome=success user=root "));
}

}  // namespace
}  // namespace synod::e2e
