// Tests backups and disaster recovery of sharded clusters.
#include <filesystem>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/incompressible.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;

using ::testing::HasSubstr;

class ShardBackupTest : public ::testing::Test {
 protected:
  // Leaves an outdated copy of "k/b" in the root, and a move of "k/c" that never finishes.
  void Start(ShardedClusterOptions options = {}) {
    cluster_.emplace(options);
    ASSERT_TRUE(cluster_->client().LeaseGrant(7, 1000, kTimeout).ok());
    for (const char* key : {"k/a", "k/b/deleted", "k/c"}) Put(key, "old");
    ASSERT_TRUE(cluster_->Move("k/b", "s1"));
    ASSERT_TRUE(cluster_->StartMove("k/c", "s1", {absl::Hours(1), /*force=*/false}).ok());
    ASSERT_EQ(cluster_->Ctl({"del", "k/b/deleted"}).exit_code, 0);
    for (int i = 0; i < 10; ++i) {
      for (const char* prefix : {"k/b", "k/c"}) Put(absl::StrCat(prefix, i), "new", i % 2 * 7);
    }
  }

  void Put(const std::string& key, const std::string& value, int64_t lease = 0) {
    pb::PutRequest put;
    put.set_key(key);
    put.set_value(value);
    put.set_lease(lease);
    ASSERT_EQ(CodeAndMessage(cluster_->client().Call(&pb::KV::Stub::Put, put, {kTimeout})), "0 ");
  }

  static pb::RangeResponse List(const Endpoint& endpoint) {
    pb::RangeResponse keys;
    EXPECT_EQ(CodeAndMessage(Client(endpoint).List("k/", Read::kLinearizable, kTimeout, &keys)),
              "0 ");
    return keys;
  }

  static void ExpectRestores(const std::string& backup, pb::RangeResponse expected) {
    const Cluster restored({.nodes = 1, .backup = backup});
    const pb::RangeResponse keys = List(restored.endpoint(1));
    *expected.mutable_header() = keys.header();
    EXPECT_EQ(keys.count(), expected.count());
    EXPECT_TRUE(keys.SerializeAsString() == expected.SerializeAsString());
    EXPECT_TRUE(Client(restored.endpoint(1)).LeaseRevoke(7, kTimeout).ok());
    EXPECT_EQ(List(restored.endpoint(1)).count(), expected.count() - 10);
  }

  static testing::ProcessResult Recover(std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), {Program("synodctl"), "recover"});
    return testing::RunToCompletion({arguments}, kTimeout);
  }

  std::optional<ShardedCluster> cluster_;
  const testing::TempDir dir_;
  const std::string file_ = dir_ / "backup.db";
};

TEST_F(ShardBackupTest, RestoresBackupTakenDuringMoveAndCompactions) {
  ASSERT_NO_FATAL_FAILURE(Start());
  for (int i = 0; i < 10; ++i) {
    for (const char* prefix : {"k/a/", "k/b/"})
      Put(absl::StrCat(prefix, i), std::string(kMiB, 'v'));
  }
  std::jthread compactor([&](std::stop_token stop) {
    while (!stop.stop_requested()) {
      Put("clock", "");
      pb::RangeResponse now;
      ASSERT_TRUE(cluster_->client().Get("clock", Read::kLinearizable, kTimeout, &now).ok());
      ASSERT_TRUE(cluster_->client().Compact(now.header().revision(), kTimeout).ok());
    }
  });
  const pb::RangeResponse keys = List(cluster_->endpoint());
  const std::string backup = cluster_->root().SaveBackup();
  compactor.request_stop();
  ExpectRestores(backup, keys);

  std::string bytes;
  EXPECT_THAT(CodeAndMessage(Client(cluster_->shard("s1").endpoint(1)).Snapshot(kTimeout, &bytes)),
              HasSubstr("9 synod: shard s1 cannot be backed up alone"));
}

TEST_F(ShardBackupTest, ForcedBackupNeedsOnlyOneMemberOfEachShard) {
  ASSERT_NO_FATAL_FAILURE(Start({.shard_nodes = 2}));
  const pb::RangeResponse keys = List(cluster_->endpoint());
  Cluster& s1 = cluster_->shard("s1");
  pb::RangeResponse caught_up;
  ASSERT_TRUE(Client(s1.endpoint(1)).Get("k/b", Read::kLinearizable, kTimeout, &caught_up).ok());
  s1.KillNode(2);
  const auto result = cluster_->Ctl({"snapshot", "save", "--force", file_});
  ASSERT_THAT(result.error, HasSubstr("taken without a quorum"));
  ExpectRestores(file_, keys);
}

TEST_F(ShardBackupTest, SkipsDamagedValueOfShardOnlyOnRequest) {
  ASSERT_NO_FATAL_FAILURE(Start());
  const pb::RangeResponse keys = List(cluster_->endpoint());
  const std::string lost = testing::IncompressibleText(100'000);
  Put("k/b/lost", lost);
  Cluster& s1 = cluster_->shard("s1");
  s1.StopNodes();
  for (const auto& file : std::filesystem::recursive_directory_iterator(s1.data_dir(1))) {
    if (!file.path().filename().string().starts_with("values-")) continue;
    std::string bytes = testing::ReadFile(file.path());
    const size_t value = bytes.find(lost);
    if (value == std::string::npos) continue;
    // Without the checksum that precedes the value, the node cannot find the value in its log.
    testing::WriteFile(file.path(), bytes.replace(value - 4, 100, 100, 'x'));
  }
  s1.StartNode(1);
  pb::RangeResponse served;
  ASSERT_TRUE(cluster_->client().Get("k/b", Read::kLinearizable, kTimeout, &served).ok());
  EXPECT_THAT(cluster_->Ctl({"snapshot", "save", file_}).error,
              HasSubstr("damaged keys \"k/b/lost\""));
  ASSERT_THAT(cluster_->Ctl({"snapshot", "save", "--skip-damaged-values", file_}).error,
              HasSubstr("skipped damaged keys: \"k/b/lost\""));
  ExpectRestores(file_, keys);
}

TEST_F(ShardBackupTest, RecoversFromOneDirectoryPerShard) {
  ASSERT_NO_FATAL_FAILURE(Start());
  const pb::RangeResponse keys = List(cluster_->endpoint());
  for (const std::string& name : cluster_->names()) {
    Cluster& shard = cluster_->shard(name);
    shard.KillNode(1);
    shard.StartNode(1, {"--force-new-cluster"});
    ASSERT_EQ(shard.process(1).WaitForExit(kTimeout), 1);
    EXPECT_THAT(shard.LogOf(1), HasSubstr("one data directory of each shard"));
  }
  const std::string root = cluster_->root().data_dir(1);
  const std::string s1 = cluster_->shard("s1").data_dir(1);
  EXPECT_THAT(Recover({root, "--dry-run"}).error, HasSubstr("shard s1 is missing"));
  EXPECT_THAT(Recover({"--lost-shard", "s1", root, "--dry-run"}).error,
              HasSubstr("using the copy of range \"k/b\" in shard root"));
  EXPECT_THAT(Recover({s1, "--lost-shard=root", "--dry-run"}).error,
              HasSubstr("omitted keys whose leases"));
  EXPECT_THAT(Recover({s1, root, "--data-dir", dir_ / "new", "--bump-revision=1"}).output,
              HasSubstr(absl::StrCat("at revision ", keys.header().revision() + 1)));
  const auto result = Recover({s1, root, "--snapshot", file_});
  ASSERT_EQ(result.exit_code, 0) << result.error;
  ExpectRestores(file_, keys);
}

}  // namespace
}  // namespace synod::e2e
