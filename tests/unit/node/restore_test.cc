// Tests for in-process clusters that are restored from a backup. A restored cluster must serve
// requests, recover lost members, and exclude members that were not restored from the same backup.
#include "services/node/recovery/restore.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <optional>
#include <set>
#include <string>

#include "absl/strings/str_join.h"
#include "services/store/etcd_snapshot/backup_stream.h"
#include "tests/unit/node/test_cluster.h"
#include "tests/unit/store/etcd_snapshot/in_memory_file.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::node {
namespace {

using ::testing::HasSubstr;

class RestoreTest : public ClusterTest {
 protected:
  RestoreTest() { CreateBackup("saved"); }

  void CreateBackup(const std::string& value) {
    backup_.clear();
    kv::Store store;
    store.Put("k", value);
    auto stream = etcd_snapshot::BackupStream::Create(*store.machine().View(), {.dir = dir_},
                                                      [] { return false; });
    SYNOD_CHECK(stream.ok()) << stream.status();
    while ((*stream)->bytes_left() > 0) backup_ += (*stream)->Next().value();
  }

  absl::Status Restore(size_t i, std::optional<int64_t> bump = 1000, absl::Time now = {}) {
    const NodeOptions& node = options_[i];
    const std::string cluster =
        absl::StrJoin(node.initial_cluster, ",", [](std::string* out, const ClusterMember& member) {
          absl::StrAppend(out, member.name, "=", member.peer_urls[0].ToString());
        });
    return recovery::RestoreDataDir(etcd_snapshot::OpenInMemory(backup_).value(),
                                    {.name = node.name,
                                     .data_dir = node.data_dir,
                                     .initial_cluster = cluster,
                                     .initial_advertise_peer_urls = PeerUrl(i),
                                     .bump_revision = bump,
                                     .now = now})
        .status();
  }

  std::string backup_;
};

TEST_F(RestoreTest, RestoredClusterServesReadsAndRecoversMembers) {
  DefineCluster(3);
  for (size_t i = 0; i < 3; ++i) ASSERT_TRUE(Restore(i).ok());
  ASSERT_NO_FATAL_FAILURE(StartAll());
  for (size_t i = 0; i < 3; ++i) EXPECT_EQ(Get(i, "k"), "saved");
  EXPECT_EQ(MustPut(0, "new", "1"), 1003);

  // The restored data is not in any log. A member therefore needs a snapshot if it is new or has
  // lost its state.
  nodes_[1].reset();
  std::filesystem::remove_all(options_[1].data_dir + "/state");
  ASSERT_NO_FATAL_FAILURE(Start(1));
  EXPECT_EQ(Get(1, "k"), "saved");
  ASSERT_NO_FATAL_FAILURE(AddVoter());
  EXPECT_EQ(Get(3, "k"), "saved");

  nodes_[0].reset();
  ASSERT_NO_FATAL_FAILURE(Start(0));
  EXPECT_EQ(Get(0, "new"), "1");
}

// Tier: full
TEST_F(RestoreTest, MemberWithoutBackupGetsDifferentClusterId) {
  DefineCluster(2);
  ASSERT_TRUE(Restore(0).ok());
  ASSERT_NO_FATAL_FAILURE(Start(0));
  ASSERT_NO_FATAL_FAILURE(Start(1));
  EXPECT_NE(backend(0).Status().cluster, backend(1).Status().cluster);
}

// Tier: full
TEST_F(RestoreTest, MemberWithDifferentBackupGetsDifferentClusterId) {
  DefineCluster(2);
  ASSERT_TRUE(Restore(0).ok());
  CreateBackup("other");
  ASSERT_TRUE(Restore(1).ok());
  ASSERT_NO_FATAL_FAILURE(Start(0));
  ASSERT_NO_FATAL_FAILURE(Start(1));
  EXPECT_NE(backend(0).Status().cluster, backend(1).Status().cluster);
}

// Tier: full
TEST_F(RestoreTest, EachRestoreGeneratesNewClusterUuid) {
  DefineCluster(2);
  std::set<ClusterUuid> uuids;
  for (size_t restore_count = 1; restore_count <= 2; ++restore_count) {
    for (size_t i = 0; i < 2; ++i) {
      nodes_[i].reset();
      std::filesystem::remove_all(options_[i].data_dir);
      ASSERT_TRUE(Restore(i).ok());
    }
    ASSERT_NO_FATAL_FAILURE(StartAll());
    for (size_t i = 0; i < 2; ++i) uuids.insert(AwaitClusterUuid(i));
    EXPECT_EQ(uuids.size(), restore_count);
  }
}

// Balancers follow only a cluster with such a UUID.
// Tier: full
TEST_F(RestoreTest, UuidShowsRestoreEvenIfMembersStartWithAnotherToken) {
  DefineCluster(2);
  for (size_t i = 0; i < 2; ++i) {
    ASSERT_TRUE(Restore(i, /*bump=*/std::nullopt, absl::FromUnixSeconds(1'800'000'000)).ok());
    options_[i].initial_cluster_token = "from the old configuration";
    options_[i].join_existing = true;
  }
  ASSERT_NO_FATAL_FAILURE(StartAll());
  EXPECT_TRUE(AwaitClusterUuid(0).is_restored());
}

// Tier: full
TEST_F(RestoreTest, MembersThatRestoreAtDifferentTimesAgreeOnHigherRevision) {
  DefineCluster(3);
  absl::Time now = absl::FromUnixSeconds(1'800'000'000);
  int64_t seen = 0;
  for (int restore_count = 0; restore_count < 2; ++restore_count) {
    for (size_t i = 0; i < 3; ++i) {
      nodes_[i].reset();
      std::filesystem::remove_all(options_[i].data_dir);
      ASSERT_TRUE(Restore(i, /*bump=*/std::nullopt, now += absl::Seconds(1)).ok());
    }
    ASSERT_NO_FATAL_FAILURE(StartAll());
    const int64_t first = MustPut(0, "new", "1");
    EXPECT_GT(first, seen + 1000);
    EXPECT_EQ(MustPut(1, "new", "2"), first + 1);
    EXPECT_EQ(MustPut(2, "new", "3"), first + 2);
    seen = first + 2;
  }
}

// Tier: full
TEST(DefaultFirstRevisionTest, RisesWithTimeAndExceedsDataThatIsAheadOfClock) {
  const absl::Time now = absl::FromUnixSeconds(1'800'000'000);
  for (const int64_t revision :
       {int64_t{1}, recovery::DefaultFirstRevision(1, now) - 1, int64_t{1} << 50}) {
    const int64_t first = recovery::DefaultFirstRevision(revision, now);
    EXPECT_GT(first, revision);
    EXPECT_EQ(recovery::DefaultFirstRevision(revision, now + absl::Seconds(1)), first + 250'000);
    EXPECT_EQ(recovery::DefaultFirstRevision(revision, absl::UnixEpoch()),
              revision + 1'000'000'000);
  }
}

// Tier: full
TEST_F(RestoreTest, NodeThatMustNotBootstrapStartsOnlyFromRestore) {
  DefineCluster(1);
  options_[0].auto_join.allow_bootstrap = false;
  EXPECT_THAT(Bootstrap(options_[0], {}).status().message(),
              HasSubstr("--allow-bootstrap is false"));
  ASSERT_TRUE(Restore(0).ok());
  ASSERT_NO_FATAL_FAILURE(StartAll());
  EXPECT_EQ(Get(0, "k"), "saved");
}

// Tier: full
TEST_F(RestoreTest, RequiresEmptyDataDir) {
  DefineCluster(1);
  ASSERT_TRUE(Restore(0).ok());
  EXPECT_THAT(Restore(0).message(), HasSubstr("is not empty"));
}

// Tier: full
TEST_F(RestoreTest, ReplacesRemnantsOfInterruptedRestoreButNoOtherState) {
  DefineCluster(1);
  const std::filesystem::path dir = options_[0].data_dir;
  ASSERT_TRUE(Restore(0).ok());
  std::filesystem::remove_all(dir / "log");
  EXPECT_THAT(Restore(0).message(), HasSubstr("is not empty"));

  std::filesystem::create_directory(dir / "log.tmp");
  ASSERT_EQ(Restore(0), absl::OkStatus());
  ASSERT_NO_FATAL_FAILURE(Start(0));
  EXPECT_EQ(Get(0, "k"), "saved");
}

// Tier: full
TEST_F(RestoreTest, CorruptBackupLeavesDataDirEmpty) {
  DefineCluster(1);
  const size_t leaf_offset = size_t{6} * 4096;  // First page after the user and role pages.
  backup_[leaf_offset + 16 + 4] ^= 1;           // Corrupts the offset of the first key.
  EXPECT_THAT(Restore(0).message(), HasSubstr("backup: corrupt snapshot"));
  EXPECT_TRUE(std::filesystem::is_empty(options_[0].data_dir));
}

}  // namespace
}  // namespace synod::node
