// Runs two releases in one cluster. By default, they are this build and an imaginary next release.
// If $SYNOD_OLD_BIN_DIR is set (see run.sh), they are the release in that directory and this build.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <csignal>
#include <cstdlib>
#include <iostream>
#include <optional>
#include <set>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "services/store/kv/model/cluster_version.h"
#include "tests/e2e/recovery/checked_load.h"
#include "tests/e2e/support/write_load.h"
#include "tests/upgrade/cluster_probes.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr char kOnlyOneVersion[] = "both releases support the same cluster version";
constexpr char kRejectedAsTooOld[] = "runs a release that supports at most version";

class RollingUpgradeTest : public ::testing::Test {
 protected:
  enum class Release { kOld, kNew };

  void SetUp() override {
    if (const char* const directory = std::getenv("SYNOD_OLD_BIN_DIR")) {
      old_bin_dir_ = directory;
      new_version_ = kv::kNewestClusterVersion;
    } else {
      new_bin_dir_ = kNextReleaseBinDir;
      new_version_ = NextClusterVersion();
    }
    cluster_.emplace(ClusterOptions{.balancer_flags = {"--socket-reuse-port"},
                                    .security = kTlsAndAuth,
                                    .bin_dir = old_bin_dir_});
    old_version_ = cluster_->Metric(1, "synod_cluster_version_max_supported");
    ASSERT_TRUE(AwaitMetric(*cluster_, "synod_cluster_version", old_version_));
  }

  bool HasNewVersion() const { return old_version_ < new_version_; }

  void Select(Release release) {
    cluster_->set_bin_dir(release == Release::kOld ? old_bin_dir_ : new_bin_dir_);
  }

  void Start(int node, Release release) {
    Select(release);
    cluster_->StartNode(node);
  }

  void AwaitReady(int node) {
    etcdserverpb::RangeResponse response;
    ASSERT_TRUE(testing::Await(kUpgradeTimeout, [&] {
      return Client(cluster_->endpoint(node))
          .Get("a key", Read::kLinearizable, kUpgradeTimeout, &response)
          .ok();
    }));
    ASSERT_TRUE(cluster_->AwaitAllReady(kUpgradeTimeout));
  }

  void Restart(int node, Release release) {
    cluster_->process(node).Signal(SIGTERM);
    ASSERT_EQ(cluster_->process(node).WaitForExit(kUpgradeTimeout), 0);
    Start(node, release);
    AwaitReady(node);
  }

  testing::ProcessResult Finalize(int node) {
    return RunSynodctl(*cluster_, node, {"cluster-version", "finalize"});
  }

  bool AwaitLog(int node, absl::string_view text) {
    return testing::Await(kUpgradeTimeout,
                          [&] { return absl::StrContains(cluster_->LogOf(node), text); });
  }

  void ExpectEqualHashes() {
    ASSERT_TRUE(cluster_->AwaitEqualRevisions(kUpgradeTimeout));
    std::set<uint32_t> hashes;
    for (const int node : cluster_->members()) {
      etcdserverpb::HashKVResponse response;
      ASSERT_EQ(StatusText(Client(cluster_->endpoint(node))
                               .Call(&etcdserverpb::Maintenance::Stub::HashKV,
                                     etcdserverpb::HashKVRequest(), {kUpgradeTimeout}, &response)),
                "OK");
      hashes.insert(response.hash());
    }
    EXPECT_EQ(hashes.size(), 1u);
  }

  void DeleteRange(const std::string& key, const std::string& range_end) {
    etcdserverpb::DeleteRangeRequest request;
    request.set_key(key);
    request.set_range_end(range_end);
    Client client(cluster_->endpoint());
    ASSERT_TRUE(client.Call(&etcdserverpb::KV::Stub::DeleteRange, request, {kUpgradeTimeout}).ok());
    ASSERT_TRUE(cluster_->AwaitEqualRevisions(kUpgradeTimeout));
  }

  // Runs `change` while clients write, read, watch and renew leases through the balancer.
  void RunUnderLoad(absl::string_view description, absl::FunctionRef<void(CheckedLoad&)> change) {
    SCOPED_TRACE(description);
    ASSERT_NO_FATAL_FAILURE(DeleteRange("load/", "load0"));  // The load creates its keys.
    CheckedLoad load(cluster_->endpoint());
    ASSERT_TRUE(load.AwaitProgress());
    change(load);
    ASSERT_TRUE(load.AwaitProgress());
    load.StopAndVerify();
    if (balancer_load_) {
      EXPECT_THAT(balancer_load_->Verify(cluster_->endpoint()), IsEmpty());
    }
    ExpectEqualHashes();
    std::cout << description << ": longest write "
              << absl::ToInt64Milliseconds(load.TakeLongestWrite()) << " ms\n";
  }

  // After each restart, the restarted node becomes the leader. Both releases thus lead, follow and
  // are stopped as the leader while the cluster is mixed.
  void RollNodes(Release release) {
    RunUnderLoad(release == Release::kOld ? "nodes rolled back" : "nodes upgraded",
                 [&](CheckedLoad& load) {
                   for (const int node : cluster_->members()) {
                     ASSERT_TRUE(cluster_->MoveLeader(node, kUpgradeTimeout));
                     ASSERT_TRUE(load.AwaitProgress());
                     ASSERT_NO_FATAL_FAILURE(Restart(node, release));
                     ASSERT_TRUE(cluster_->MoveLeader(node, kUpgradeTimeout));
                     ASSERT_TRUE(load.AwaitProgress());
                   }
                 });
  }

  // A balancer that stops ends its streams by design, so this load has only unary calls.
  void RollBalancer(Release release) {
    ASSERT_NO_FATAL_FAILURE(DeleteRange("a", "z"));  // The load creates its keys.
    WriteLoad& load = balancer_load_.emplace(cluster_->endpoint(), /*writers=*/4, kUpgradeTimeout);
    ASSERT_TRUE(load.AwaitMoreWrites(100, kUpgradeTimeout));
    Select(release);
    cluster_->ReplaceBalancer();
    ASSERT_TRUE(load.AwaitMoreWrites(100, kUpgradeTimeout));
    load.Stop();
    EXPECT_THAT(load.Errors(), IsEmpty());
    EXPECT_THAT(load.Verify(cluster_->endpoint()), IsEmpty());
    std::cout << (release == Release::kOld ? "balancer rolled back: " : "balancer upgraded: ")
              << load.AcknowledgedCount() << " writes\n";
  }

  // An empty directory selects this build.
  std::string old_bin_dir_;
  std::string new_bin_dir_;
  double old_version_ = 0;
  double new_version_ = 0;
  std::optional<Cluster> cluster_;
  std::optional<WriteLoad> balancer_load_;  // The writes of the last RollBalancer() call.
};

TEST_F(RollingUpgradeTest, UpgradesRollsBackAndFinalizesUnderLoad) {
  ASSERT_NO_FATAL_FAILURE(RollNodes(Release::kNew));
  ASSERT_NO_FATAL_FAILURE(RollBalancer(Release::kNew));
  EXPECT_TRUE(AwaitMetric(*cluster_, "synod_cluster_version", old_version_));
  cluster_->SaveBackup();  // Must not write anything that the old release cannot read.

  ASSERT_NO_FATAL_FAILURE(RollBalancer(Release::kOld));
  ASSERT_NO_FATAL_FAILURE(RollNodes(Release::kOld));

  // This time the balancer goes first, because either order must work.
  ASSERT_NO_FATAL_FAILURE(RollBalancer(Release::kNew));
  ASSERT_NO_FATAL_FAILURE(RollNodes(Release::kNew));
  RunUnderLoad("upgrade finalized", [&](CheckedLoad&) {
    const testing::ProcessResult result = Finalize(0);
    EXPECT_EQ(result.exit_code, 0) << result.error;
    EXPECT_TRUE(AwaitMetric(*cluster_, "synod_cluster_version", new_version_));
  });
  etcdserverpb::RangeResponse latest;
  Client client(cluster_->endpoint());
  ASSERT_TRUE(client.Get("a key", Read::kLinearizable, kUpgradeTimeout, &latest).ok());
  RunUnderLoad("old records collected", [&](CheckedLoad&) {
    EXPECT_TRUE(client.Compact(latest.header().revision(), kUpgradeTimeout).ok());
    for (const int node : cluster_->members()) {
      EXPECT_TRUE(Client(cluster_->endpoint(node)).Defragment(kUpgradeTimeout).ok());
    }
  });
  cluster_->SaveBackup();
  EXPECT_TRUE(testing::Await(kUpgradeTimeout, [&] {
    return cluster_->Metric(1, "synod_backup_last_success_revision") > 0;
  }));
}

TEST_F(RollingUpgradeTest, FinalizesOnlyWhenAllMembersAreUpgradedAndReachable) {
  if (!HasNewVersion()) GTEST_SKIP() << kOnlyOneVersion;
  for (const int node : {1, 2, 3}) ASSERT_NO_FATAL_FAILURE(Restart(node, Release::kNew));
  const int added = cluster_->AddMember(kUpgradeTimeout);
  ASSERT_NE(added, 0);
  EXPECT_THAT(Finalize(0).error, HasSubstr("is unreachable"));

  // The old release installs a snapshot of the new release.
  Start(added, Release::kOld);
  ASSERT_TRUE(cluster_->AwaitVoter(added, kUpgradeTimeout));
  EXPECT_TRUE(testing::Await(kUpgradeTimeout, [&] {
    return absl::StrContains(Finalize(1).error, "member n4 supports at most version");
  }));
  const std::string versions = RunSynodctl(*cluster_, 1, {"cluster-version"}).output;
  EXPECT_THAT(versions, HasSubstr(absl::StrCat("Cluster version: ", old_version_, "\n")));
  EXPECT_THAT(versions, HasSubstr(absl::StrCat(" ", old_version_, " |\n+")));  // The row of n4.
  ExpectEqualHashes();

  ASSERT_NO_FATAL_FAILURE(Restart(added, Release::kNew));
  EXPECT_TRUE(testing::Await(kUpgradeTimeout, [&] { return Finalize(0).exit_code == 0; }));
}

TEST_F(RollingUpgradeTest, OldReleaseCannotReturnAfterFinalization) {
  if (!HasNewVersion()) GTEST_SKIP() << kOnlyOneVersion;
  for (const int node : {1, 2, 3}) ASSERT_NO_FATAL_FAILURE(Restart(node, Release::kNew));
  ASSERT_TRUE(testing::Await(kUpgradeTimeout, [&] { return Finalize(3).exit_code == 0; }));
  cluster_->KillNode(3);
  Start(3, Release::kOld);
  EXPECT_EQ(cluster_->process(3).WaitForExit(kUpgradeTimeout), 1);
  EXPECT_THAT(cluster_->LogOf(3), HasSubstr("use the newer release that wrote it"));
  Start(3, Release::kNew);
  ASSERT_NO_FATAL_FAILURE(AwaitReady(3));

  const int added = cluster_->AddMember(kUpgradeTimeout);
  ASSERT_NE(added, 0);
  Start(added, Release::kOld);
  EXPECT_EQ(cluster_->process(added).WaitForExit(kUpgradeTimeout), 1);
  EXPECT_THAT(cluster_->LogOf(added), HasSubstr(kRejectedAsTooOld));
  Start(added, Release::kNew);
  ASSERT_TRUE(cluster_->AwaitVoter(added, kUpgradeTimeout));
  ExpectEqualHashes();
}

// Node 3 is paused, so it counts as upgraded but misses the finalization. It is then rolled back.
TEST_F(RollingUpgradeTest, MemberRolledBackDuringFinalizationIsRejectedUntilUpgraded) {
  if (!HasNewVersion()) GTEST_SKIP() << kOnlyOneVersion;
  for (const int node : {1, 2, 3}) ASSERT_NO_FATAL_FAILURE(Restart(node, Release::kNew));
  ASSERT_TRUE(testing::Await(kUpgradeTimeout, [&] {  // Retries if the link has timed out.
    cluster_->process(3).Signal(SIGCONT);
    AwaitReady(3);
    if (!cluster_->MoveLeader(1, kUpgradeTimeout)) return false;
    cluster_->process(3).Signal(SIGSTOP);
    return Finalize(1).exit_code == 0;
  }));
  cluster_->KillNode(3);
  Start(3, Release::kOld);
  EXPECT_TRUE(AwaitLog(3, kRejectedAsTooOld));
  EXPECT_TRUE(Client(cluster_->endpoint()).Put("key", "value", kUpgradeTimeout).ok());

  ASSERT_NO_FATAL_FAILURE(Restart(3, Release::kNew));
  EXPECT_TRUE(AwaitMetric(*cluster_, "synod_cluster_version", new_version_));
  ExpectEqualHashes();
}

}  // namespace
}  // namespace synod::e2e
