#include "services/store/kv/model/cluster_version.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <variant>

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
  for (const ClusterVersion version : {1u, 2u, 3u, 4u}) {
    const ClusterVersionRules& rules = RulesOf(version);
    EXPECT_THAT(
        rules,
        ::testing::FieldsAre(
            5 + version, version >= 3, 16u << 20, 128u, 1 << 20,
            ::testing::FieldsAre(128, 8, 4, 1024, 128u, version >= 3 ? 16 : 0),
            version >= 4 ? 64u << 10 : 0, version >= 4 ? 320 : 0, version >= 4, version >= 4, 64,
            64u << 20, (version >= 4 ? 16u : 4u) << 20, 4096u, 1024u,
            ::testing::FieldsAre(1 << 19, 1 << 13, 256, 1024, 96u, 2u << 20, 64 << 20, 256)));
  }
}

TEST(ClusterVersionTest, EveryVersionHasItsOwnStateFormat) {
  for (ClusterVersion version = 2; version <= kNewestClusterVersion; ++version) {
    EXPECT_GT(RulesOf(version).state_format, RulesOf(version - 1).state_format);
  }
}

TEST(ClusterVersionTest, RaiseIsDurableAndKeepsRevision) {
  Store store({}, kInitialClusterVersion);
  const auto old_view = store.machine().View();
  EXPECT_EQ(RaiseClusterVersion(store, 2), 2u);
  EXPECT_EQ(old_view->cluster_version(), 1u);
  EXPECT_EQ(store.machine().View()->cluster_version(), 2u);
  store.Reopen();
  EXPECT_EQ(store.machine().View()->cluster_version(), 2u);
  EXPECT_EQ(store.revision(), 1);
}

TEST(ClusterVersionTest, VersionNeverDecreases) {
  Store store({}, kInitialClusterVersion);
  RaiseClusterVersion(store, 2);
  for (const ClusterVersion version : {0u, 1u, 2u}) {
    EXPECT_EQ(RaiseClusterVersion(store, version), 2u);
  }
}

TEST(ClusterVersionTest, StopsBeforeSlotThatRaisesToUnsupportedVersion) {
  Store store({}, kInitialClusterVersion);
  const std::string put = EncodeCommand(PutRequest{.key = "a"});
  const std::string raise = EncodeCommand(RaiseClusterVersionRequest{kNewestClusterVersion + 1});
  const SlotCommands slot{Slot(1), {put, raise}};
  EXPECT_THAT(std::string(store.machine().Apply({&slot, 1}).status().message()),
              ::testing::HasSubstr("upgrade this member"));
  EXPECT_EQ(store.machine().applied(), Slot());
  EXPECT_EQ(store.revision(), 1);
}

TEST(ClusterVersionTest, OpenRejectsStateOfUnsupportedVersion) {
  Store store({}, kInitialClusterVersion);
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
  Store store({}, kInitialClusterVersion);
  const RecordBackupRequest request{{.unix_time_ms = 1000, .revision = 1}};
  EXPECT_EQ(store.machine().Precheck(request, {}), Error::kClusterVersionTooLow);
  const std::string raise = EncodeCommand(RaiseClusterVersionRequest{2});
  const std::string record = EncodeCommand(request);
  EXPECT_EQ(store.ApplyEncoded({raise, record})[1].error, Error::kClusterVersionTooLow);
  EXPECT_EQ(store.machine().Precheck(request, {}), Error::kNone);
  EXPECT_EQ(store.Apply(request).error, Error::kNone);
}

TEST(BackupRecordTest, KeepsLatestReportOfExistingRevision) {
  Store store({}, kInitialClusterVersion);
  RaiseClusterVersion(store, 2);
  store.Put("a", "1");
  EXPECT_EQ(store.machine().View()->LastBackup().response, BackupRecord());
  store.Apply(RecordBackupRequest{{.unix_time_ms = 9000, .revision = 1}});
  const BackupRecord latest{.unix_time_ms = 1000, .revision = 2};
  store.Apply(RecordBackupRequest{latest});
  EXPECT_EQ(store.Apply(RecordBackupRequest{{.unix_time_ms = 2000, .revision = 3}}).error,
            Error::kFutureRevision);
  EXPECT_EQ(store.machine().View()->LastBackup().response, latest);
}

}  // namespace
}  // namespace synod::kv
