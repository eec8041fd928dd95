// The newest version in these tests is that of tests/support/next_version_table.cc.
#include "services/store/kv/model/cluster_version.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <variant>

#include "services/store/kv/metadata_reads.h"
#include "services/store/kv/mvcc/format.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

ClusterVersion RaiseClusterVersion(Store& store, ClusterVersion version) {
  const Result result = store.Apply(RaiseClusterVersionRequest{version});
  return std::get<RaiseClusterVersionResponse>(result.response).version;
}

// Changing any of these values would change the results of replaying an existing log.
TEST(ClusterVersionTest, RulesOfReleasedVersionsDoNotChange) {
  using ::testing::FieldsAre;
  EXPECT_THAT(RulesOf(1),
              FieldsAre(13u, 64u << 10, 320, 128u, FieldsAre(128, 128u, 512u, 16, 32), 1 << 19,
                        1 << 20, 64u << 20, 64, 16u << 20, 4096u, 1024u,
                        FieldsAre(1 << 19, 1 << 13, 256, 1024, 96u, 2u << 20, 64 << 20, 256), false,
                        false, false));
}

TEST(ClusterVersionTest, EveryVersionHasItsOwnStateFormat) {
  for (ClusterVersion version = 2; version <= kNewestClusterVersion; ++version) {
    EXPECT_GT(RulesOf(version).state_format, RulesOf(version - 1).state_format);
  }
}

TEST(ClusterVersionTest, RaiseIsDurableAndKeepsRevision) {
  Store store;
  const auto old_view = store.machine().View();
  EXPECT_EQ(RaiseClusterVersion(store, 2), 2u);
  EXPECT_EQ(old_view->cluster_version(), 1u);
  EXPECT_EQ(store.machine().View()->cluster_version(), 2u);
  store.Reopen();
  EXPECT_EQ(store.machine().View()->cluster_version(), 2u);
  EXPECT_EQ(store.revision(), 1);
}

TEST(ClusterVersionTest, VersionNeverDecreases) {
  Store store;
  RaiseClusterVersion(store, 2);
  for (const ClusterVersion version : {0u, 1u, 2u}) {
    EXPECT_EQ(RaiseClusterVersion(store, version), 2u);
  }
}

TEST(ClusterVersionTest, StopsBeforeSlotThatRaisesToUnsupportedVersion) {
  Store store;
  const std::string put = EncodeCommand(PutRequest{.key = "a"});
  const std::string raise = EncodeCommand(RaiseClusterVersionRequest{kNewestClusterVersion + 1});
  const SlotCommands slot{Slot(1), {put, raise}};
  EXPECT_THAT(std::string(store.machine().Apply({&slot, 1}).status().message()),
              ::testing::HasSubstr("upgrade this member"));
  EXPECT_EQ(store.machine().applied(), Slot());
  EXPECT_EQ(store.revision(), 1);
}

TEST(ClusterVersionTest, OpenRejectsStateOfUnsupportedVersion) {
  Store store;
  std::string format = EncodeFormat(kNewestClusterVersion);
  ++format[0];
  const auto batch = store.engine().NewBatch();
  batch->Put(storage::Column::kMeta, kFormatKey, format);
  ASSERT_TRUE(store.engine().Write(*batch).ok());
  const absl::Status status = StateMachine::Open(&store.engine()).status();
  EXPECT_TRUE(absl::IsFailedPrecondition(status));
  EXPECT_THAT(std::string(status.message()), ::testing::HasSubstr("use the newer release"));
}

TEST(ClusterVersionTest, NewVersionGovernsTheSlotsAfterTheRaise) {
  Store store;
  const std::string raise = EncodeCommand(RaiseClusterVersionRequest{kNewestClusterVersion});
  const std::string txn =
      EncodeCommand(TxnRequest{.compare = {{.key = "a", .range_end = "b"}}}, {.allowance = 100});
  const SlotCommands slots[] = {{Slot(1), {raise, txn}}, {Slot(2), {txn}}};
  const std::vector<Result> results = store.machine().Apply(slots).value();
  EXPECT_EQ(results[1].error, Error::kAllowanceExceeded);
  EXPECT_EQ(results[2].error, Error::kNone);
}

TEST(BackupRecordTest, KeepsLatestReportOfExistingRevision) {
  Store store;
  store.Put("a", "1");
  EXPECT_EQ(LastBackup(*store.machine().View()).value(), BackupRecord());
  store.Apply(RecordBackupRequest{{.unix_time_ms = 9000, .revision = 1}});
  const BackupRecord latest{.unix_time_ms = 1000, .revision = 2};
  store.Apply(RecordBackupRequest{latest});
  EXPECT_EQ(store.Apply(RecordBackupRequest{{.unix_time_ms = 2000, .revision = 3}}).error,
            Error::kFutureRevision);
  EXPECT_EQ(LastBackup(*store.machine().View()).value(), latest);
}

}  // namespace
}  // namespace synod::kv
