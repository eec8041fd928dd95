// Tests the cluster version and the record of the last backup in a cluster of this build.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "services/store/kv/model/cluster_version.h"
#include "tests/upgrade/cluster_probes.h"

namespace synod::e2e {
namespace {

constexpr char kBackupTime[] = "synod_backup_last_success_timestamp_seconds";

TEST(ClusterVersionTest, NewAndRestoredClustersUseNewestVersionAndRecordBackups) {
  Cluster cluster({.node_flags = {"--auto-finalize-delay=0"}, .security = kTlsAndAuth});
  ASSERT_TRUE(AwaitMetric(cluster, "synod_cluster_version", kv::kNewestClusterVersion));
  const std::string version_line =
      absl::StrCat("Cluster version: ", kv::kNewestClusterVersion, "\n");
  EXPECT_THAT(RunSynodctl(cluster, 0, {"cluster-version"}).output,
              ::testing::AllOf(::testing::StartsWith(version_line),
                               ::testing::ContainsRegex(
                                   absl::StrCat("n3[ |]+1 to ", kv::kNewestClusterVersion))));
  EXPECT_EQ(RunSynodctl(cluster, 0, {"cluster-version", "finalize"}).output, version_line);

  EXPECT_EQ(MetricOf(cluster, 1, kBackupTime), 0);
  ASSERT_TRUE(Client(cluster.endpoint()).Put("key", "value", kUpgradeTimeout).ok());
  const auto started = static_cast<double>(absl::ToUnixSeconds(absl::Now()));
  const std::string backup = cluster.SaveBackup();
  ASSERT_TRUE(AwaitMetric(cluster, "synod_backup_last_success_revision", 2));
  const double backup_time = MetricOf(cluster, 1, kBackupTime);
  EXPECT_GE(backup_time, started);

  // A new member receives the version and the record in a snapshot.
  ASSERT_NE(cluster.AddVoter(kUpgradeTimeout), 0);
  EXPECT_TRUE(AwaitMetric(cluster, "synod_cluster_version", kv::kNewestClusterVersion));
  EXPECT_TRUE(AwaitMetric(cluster, kBackupTime, backup_time));

  cluster.RestoreFrom(backup);
  EXPECT_TRUE(AwaitMetric(cluster, "synod_cluster_version", kv::kNewestClusterVersion));
  EXPECT_EQ(MetricOf(cluster, 1, kBackupTime), 0);
}

}  // namespace
}  // namespace synod::e2e
