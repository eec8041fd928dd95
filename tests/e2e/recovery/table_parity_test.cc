// Flips a bit in every table of every member, so that no member has a good copy of the state.
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
namespace pb = etcdserverpb;

constexpr int kTableKeyCount = 100;
constexpr char kSuccess[] = "0 ";  // See CodeAndMessage().

class TableParityTest : public ::testing::Test {
 protected:
  // Starts from a backup, so that the values are in tables and the log cannot rebuild them.
  void Start(int nodes) {
    Cluster source({.nodes = 1});
    Client client(source.endpoint());
    for (int i = 0; i < kTableKeyCount; ++i)
      EXPECT_TRUE(client.Put(absl::StrCat("key/", i), value_, kTimeout).ok());
    cluster_.emplace(ClusterOptions{.nodes = nodes, .backup = source.SaveBackup()});
  }

  void KillAndDamage(int node) {
    cluster_->KillNode(node);
    int count = 0;
    for (const auto& entry : fs::directory_iterator(cluster_->data_dir(node) + "/state")) {
      if (entry.path().extension() != ".sst") continue;
      std::fstream file(entry.path());
      const auto offset = static_cast<std::streamoff>(entry.file_size() / 3);
      const int byte = file.seekg(offset).get();
      count += file.seekp(offset).put(static_cast<char>(byte ^ 1)).good();
    }
    EXPECT_GT(count, 0);
  }

  void ExpectAllKeys(int node) {
    Client client(cluster_->endpoint(node));
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      return client.Get("absent", Read::kLinearizable, absl::Seconds(1), nullptr).ok();
    })) << cluster_->LogOf(node);
    pb::RangeResponse response;
    ASSERT_EQ(CodeAndMessage(client.List("key/", Read::kLinearizable, kTimeout, &response)),
              kSuccess);
    EXPECT_EQ(response.kvs_size(), kTableKeyCount);
    for (const auto& kv : response.kvs()) ASSERT_EQ(kv.value(), value_);
    EXPECT_EQ(CodeAndMessage(client.Defragment(kTimeout)), kSuccess);
    EXPECT_FALSE(fs::exists(cluster_->data_dir(node) + "/state.damaged-1"));
  }

  const std::string value_ = std::string(128, 'v');  // Small enough to be copied to the tables.
  std::optional<Cluster> cluster_;
};

TEST_F(TableParityTest, SingleMemberCanBeRecoveredBackedUpAndRead) {
  Start(1);
  KillAndDamage(1);
  const testing::ProcessResult dry_run = testing::RunToCompletion(
      cluster_->CtlCommand(Program("synodctl"), 0, {"recover", cluster_->data_dir(1), "--dry-run"}),
      kTimeout);
  EXPECT_EQ(dry_run.exit_code, 0) << dry_run.error;
  cluster_->StartNode(1);
  ASSERT_TRUE(cluster_->AwaitServing(kTimeout));
  cluster_->SaveBackup();
  ExpectAllKeys(1);
}

// Tier: default
TEST_F(TableParityTest, AllMembersCorrectTheirTables) {
  Start(3);
  for (const int node : {1, 2, 3}) KillAndDamage(node);
  for (const int node : {1, 2, 3}) cluster_->StartNode(node);
  for (const int node : {1, 2, 3}) ExpectAllKeys(node);
}

TEST_F(TableParityTest, SnapshotCarriesCorrectedTables) {
  Start(3);
  for (const int node : {1, 2, 3}) KillAndDamage(node);
  fs::remove_all(cluster_->data_dir(3) + "/state");
  for (const int node : {1, 2, 3}) cluster_->StartNode(node);
  ExpectAllKeys(3);
}

}  // namespace
}  // namespace synod::e2e
