#include "services/replication/group/pipeline/snapshot_store.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <string>

#include "tests/support/manual_clock.h"
#include "tests/support/process/temp_dir.h"

namespace synod::group {
namespace {

constexpr Slot kSnapshotSlot(5);

// Sets up a snapshot store whose snapshots consist of a single file.
class SnapshotStoreTest : public ::testing::Test {
 protected:
  bool IsEmptyOnDisk() const {
    return std::filesystem::is_empty(std::filesystem::path(directory_.path()) / "snapshots");
  }

  // Advances time and removes idle snapshots, as the node does every few seconds.
  void AdvanceTime(absl::Duration duration) {
    clock_.Advance(duration);
    store_.RemoveIdle();
  }

  testing::TempDir directory_;
  testing::ManualClock clock_;
  SnapshotStore store_{{directory_.path() + "/snapshots", ClusterId(1)},
                       storage::Env::Posix(),
                       [](const std::string& dir) -> absl::StatusOr<Slot> {
                         std::filesystem::create_directory(dir);
                         std::ofstream(dir + "/file") << "state";
                         return kSnapshotSlot;
                       },
                       &clock_};
};

TEST_F(SnapshotStoreTest, SharesSnapshotBetweenCallers) {
  const auto first = store_.Open(Slot(4), 0);  // Any snapshot (ID 0) at slot 4 or later.
  ASSERT_TRUE(first.ok()) << first.status();
  EXPECT_EQ(*(*first)->Read(0, 0), "state");
  EXPECT_EQ(*store_.Open(kSnapshotSlot, 0), *first);
  EXPECT_EQ(store_.Open(kSnapshotSlot, 1234).status().code(), absl::StatusCode::kNotFound);
}

TEST_F(SnapshotStoreTest, ReplacesOldSnapshotOnceItHasBeenSentInFull) {
  const auto first = store_.Open(kSnapshotSlot, 0).value();
  AdvanceTime(absl::Minutes(1));
  EXPECT_EQ(*store_.Open(kSnapshotSlot, 0), first);
  ASSERT_TRUE(first->Read(0, 0).ok());
  EXPECT_NE(*store_.Open(kSnapshotSlot, 0), first);
}

TEST_F(SnapshotStoreTest, LeavesNoFilesIfRequestedSlotIsNotYetApplied) {
  EXPECT_EQ(store_.Open(Slot(6), 0).status().code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_TRUE(IsEmptyOnDisk());
}

TEST_F(SnapshotStoreTest, OpenIsCanceledAfterStop) {
  store_.Stop();
  EXPECT_EQ(store_.Open(kSnapshotSlot, 0).status().code(), absl::StatusCode::kCancelled);
  EXPECT_TRUE(IsEmptyOnDisk());
}

// The requesting member may have timed out while the snapshot was being created. That member tries
// all other members before it asks this one again, so the snapshot must be kept until then.
TEST_F(SnapshotStoreTest, KeepsUnreadSnapshotBeyondIdleTimeout) {
  ASSERT_TRUE(store_.Open(kSnapshotSlot, 0).ok());
  AdvanceTime(absl::Minutes(9));
  EXPECT_FALSE(IsEmptyOnDisk());
  AdvanceTime(absl::Minutes(2));
  EXPECT_TRUE(IsEmptyOnDisk());
}

TEST_F(SnapshotStoreTest, RemovesUsedSnapshotAfterIdleTimeout) {
  auto reader = store_.Open(kSnapshotSlot, 0);
  ASSERT_TRUE(reader.ok() && (*reader)->Read(0, 0).ok());
  for (int minute = 0; minute < 40; ++minute) AdvanceTime(absl::Minutes(1));
  reader = absl::UnavailableError("the connection broke after a long time");  // Drops the reader.
  AdvanceTime(absl::Seconds(25));
  EXPECT_FALSE(IsEmptyOnDisk());
  AdvanceTime(absl::Seconds(10));
  EXPECT_TRUE(IsEmptyOnDisk());
}

TEST_F(SnapshotStoreTest, RemovesOnlyItsOwnLeftovers) {
  for (const char* name : {"7", "daily"}) std::filesystem::create_directory(directory_ / name);
  const SnapshotStore store({directory_.path(), ClusterId(1)}, storage::Env::Posix(), nullptr,
                            &clock_);
  EXPECT_FALSE(std::filesystem::exists(directory_ / "7"));
  EXPECT_TRUE(std::filesystem::exists(directory_ / "daily"));
}

}  // namespace
}  // namespace synod::group
