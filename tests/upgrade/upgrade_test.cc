// Tests the cluster version and the record of the last backup in a cluster of the next release.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "tests/upgrade/cluster_probes.h"

namespace synod::e2e {
namespace {

constexpr char kBackupTime[] = "synod_backup_last_success_timestamp_seconds";

TEST(ClusterVersionTest, NewAndRestoredClustersUseNewestVersionAndRecordBackups) {
  Cluster cluster({.node_flags = {"--auto-finalize-delay=0"},
                   .security = kTlsAndAuth,
                   .bin_dir = kNextReleaseBinDir});
  ASSERT_TRUE(AwaitMetric(cluster, "synod_cluster_version", NextClusterVersion()));
  const std::string version_line = absl::StrCat("Cluster version: ", NextClusterVersion(), "\n");
  EXPECT_THAT(RunSynodctl(cluster, 0, {"cluster-version"}).output,
              ::testing::AllOf(
                  ::testing::StartsWith(version_line),
                  ::testing::ContainsRegex(absl::StrCat("n3[ |]+1 to ", NextClusterVersion()))));
  EXPECT_EQ(RunSynodctl(cluster, 0, {"cluster-version", "finalize"}).output, version_line);

  EXPECT_EQ(cluster.Metric(1, kBackupTime), 0);
  ASSERT_TRUE(Client(cluster.endpoint()).Put("key", "value", kUpgradeTimeout).ok());
  const auto started = static_cast<double>(absl::ToUnixSeconds(absl::Now()));
  const std::string backup = cluster.SaveBackup();
  ASSERT_TRUE(AwaitMetric(cluster, "synod_backup_last_success_revision", 2));
  const double backup_time = cluster.Metric(1, kBackupTime);
  EXPECT_GE(backup_time, started);

  // A new member receives the version and the record in a snapshot.
  ASSERT_NE(cluster.AddVoter(kUpgradeTimeout), 0);
  EXPECT_TRUE(AwaitMetric(cluster, "synod_cluster_version", NextClusterVersion()));
  EXPECT_TRUE(AwaitMetric(cluster, kBackupTime, backup_time));

  cluster.RestoreFrom(backup);
  EXPECT_TRUE(AwaitMetric(cluster, "synod_cluster_version", NextClusterVersion()));
  EXPECT_EQ(cluster.Metric(1, kBackupTime), 0);
}

// The transaction costs 12 * 128 keys in this release's version, and half as much in the next one.
TEST(ClusterVersionTest, UpgradedMembersKeepOldRulesUntilFinalization) {
  Cluster cluster({.node_flags = {"--max-compared-keys=1024"}});
  etcdserverpb::TxnRequest txn;
  for (int i = 0; i < 12; ++i) {
    etcdserverpb::Compare& compare = *txn.add_compare();
    compare.set_key("a");
    compare.set_range_end("b");
  }
  txn.add_success()->mutable_request_put()->set_key("key");
  const auto run_txn = [&](int node) {
    return CodeAndMessage(
        Client(cluster.endpoint(node)).Call(&etcdserverpb::KV::Stub::Txn, txn, {kUpgradeTimeout}));
  };
  const auto restart_with_next_release = [&] {
    cluster.StopNodes();
    cluster.set_bin_dir(kNextReleaseBinDir);
    for (const int node : cluster.members()) cluster.StartNode(node);
    return cluster.AwaitServing(kUpgradeTimeout) && cluster.AwaitEqualRevisions(kUpgradeTimeout);
  };
  ASSERT_TRUE(Client(cluster.endpoint()).Put("key", "value", kUpgradeTimeout).ok());
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kUpgradeTimeout));
  ASSERT_TRUE(restart_with_next_release());
  for (const int node : cluster.members())
    EXPECT_THAT(run_txn(node), ::testing::HasSubstr("--max-compared-keys"));

  ASSERT_TRUE(testing::Await(kUpgradeTimeout, [&] {
    return RunSynodctl(cluster, 0, {"cluster-version", "finalize"}).exit_code == 0;
  }));
  for (const int node : cluster.members()) EXPECT_EQ(run_txn(node), "0 ");
  ASSERT_TRUE(restart_with_next_release());
  EXPECT_EQ(run_txn(1), "0 ");
}

}  // namespace
}  // namespace synod::e2e
