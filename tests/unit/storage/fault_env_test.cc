// Tests how FaultEnv, an in-memory filesystem, simulates crashes, I/O errors and corruption. On an
// asynchronous disk, operations remain in flight until Settle() completes them.
#include "tests/support/disk/fault_env.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace synod::storage {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::Not;

// Returns the options that the simulator uses.
DiskOptions AsynchronousDiskOptions() {
  return {.asynchronous = true, .protect_last_manifest_copy = true};
}

// A synced write survives every crash. An unsynced write survives only some crashes.
TEST(FaultEnvTest, PowerLossDropsOnlyUnsyncedWrites) {
  int num_kept = 0;
  for (uint64_t seed = 1; seed <= 100; ++seed) {
    FaultEnv disk(AsynchronousDiskOptions(), Random(seed));
    ASSERT_TRUE(disk.CreateDirs("d").ok());
    auto file = disk.CreateZeroed("d/f", 1024).value();
    ASSERT_TRUE(file->WriteAt(0, "synced").ok());
    ASSERT_TRUE(file->Sync().ok());
    ASSERT_TRUE(disk.SyncDir("d").ok());
    disk.Settle();
    ASSERT_TRUE(file->WriteAt(512, "not").ok());
    ASSERT_TRUE(disk.CreateZeroed("d/g", 1).ok());
    disk.LosePower();
    file = disk.Open("d/f").value();
    EXPECT_EQ(file->ReadAt(0, 6).value(), "synced");
    num_kept += file->ReadAt(512, 3).value() == "not" ? 1 : 0;
  }
  EXPECT_GT(num_kept, 0);
  EXPECT_LT(num_kept, 100);
}

TEST(FaultEnvTest, KillingProcessKeepsCompletedWrites) {
  FaultEnv disk(AsynchronousDiskOptions(), Random(1));
  ASSERT_TRUE(disk.CreateDirs("d").ok());
  ASSERT_TRUE(disk.CreateZeroed("d/f", 8).value()->WriteAt(0, "kept").ok());
  disk.Settle();
  disk.KillProcess();
  EXPECT_EQ(disk.Open("d/f").value()->ReadAt(0, 4).value(), "kept");
}

TEST(FaultEnvTest, SyncInFlightIsNotDurable) {
  int num_lost = 0;
  for (uint64_t seed = 1; seed <= 50; ++seed) {
    FaultEnv disk(AsynchronousDiskOptions(), Random(seed));
    ASSERT_TRUE(disk.CreateDirs("d").ok());
    ASSERT_TRUE(disk.CreateZeroed("d/f", 8).value()->Sync().ok());
    ASSERT_TRUE(disk.SyncDir("d").ok());
    disk.LosePower();
    num_lost += disk.Open("d/f").ok() ? 0 : 1;
  }
  EXPECT_GT(num_lost, 0);
}

// Sets up a directory like the acceptor log's, with two segments and two manifest copies.
class FaultEnvDamageTest : public ::testing::Test {
 protected:
  FaultEnvDamageTest() { Fill(disk_); }

  static void Fill(FaultEnv& disk) {
    EXPECT_TRUE(disk.CreateDirs("log").ok());
    for (const char* path :
         {"log/segment-1.log", "log/segment-2.log", "log/manifest-a", "log/manifest-b"}) {
      auto file = disk.CreateZeroed(path, 16 * kDiskSectorSize).value();
      for (int i = 0; i < 16; ++i) {
        EXPECT_TRUE(file->WriteAt(i * kDiskSectorSize, SectorData(i)).ok());
      }
      EXPECT_TRUE(file->Sync().ok());
    }
    EXPECT_TRUE(disk.SyncDir("log").ok());
    disk.Settle();
  }

  static std::string SectorData(int sector) {
    return std::string(kDiskSectorSize, static_cast<char>('a' + sector));
  }
  // Returns the number of corrupt sectors in the file, or -1 if the file is missing.
  int CountCorruptSectors(const std::string& path) { return CountCorruptSectors(disk_, path); }
  static int CountCorruptSectors(FaultEnv& disk, const std::string& path) {
    auto file = disk.Open(path);
    if (!file.ok()) return -1;
    int num_corrupt = 0;
    for (int i = 0; i < 16; ++i) {
      const auto bytes = (*file)->ReadAt(i * kDiskSectorSize, kDiskSectorSize);
      num_corrupt += bytes.ok() && *bytes == SectorData(i) ? 0 : 1;
    }
    return num_corrupt;
  }

  FaultEnv disk_{AsynchronousDiskOptions(), Random(1)};
};

TEST_F(FaultEnvDamageTest, EveryDamageKindPersistsAcrossPowerLoss) {
  for (int kind = 0; kind < kNumDamageKinds; ++kind) {
    const auto damage = static_cast<Damage>(kind);
    FaultEnv disk(AsynchronousDiskOptions(), Random(1));
    Fill(disk);
    const std::string location = disk.CorruptLog(damage, "log", Random(7));
    ASSERT_THAT(location, Not(IsEmpty())) << kind;
    disk.LosePower();
    const std::string path = location.substr(0, location.find('@'));
    EXPECT_NE(CountCorruptSectors(disk, path), 0) << kind << " at " << location;
    // Damage::kMisread is transient, so only the first read returns wrong data.
    if (damage == Damage::kMisread) {
      EXPECT_EQ(CountCorruptSectors(disk, path), 0);
    }
  }
}

TEST_F(FaultEnvDamageTest, NeverCorruptsNewestWritesOrBothManifestCopies) {
  for (uint64_t seed = 1; seed <= 500; ++seed) {
    disk_.CorruptLog(static_cast<Damage>(seed % kNumDamageKinds), "log", Random(seed));
  }
  EXPECT_TRUE(CountCorruptSectors("log/manifest-a") == 0 ||
              CountCorruptSectors("log/manifest-b") == 0);
  const auto newest_segment = disk_.Open("log/segment-2.log").value();
  EXPECT_EQ(newest_segment->ReadAt(14 * kDiskSectorSize, kDiskSectorSize).value(), SectorData(14));
  EXPECT_EQ(newest_segment->ReadAt(15 * kDiskSectorSize, kDiskSectorSize).value(), SectorData(15));
  EXPECT_NE(CountCorruptSectors("log/segment-1.log"), 0);
}

// A node repairs a manifest copy and crashes before the write is durable. That copy is then still
// corrupt, so the other copy must stay intact.
TEST_F(FaultEnvDamageTest, NeverCorruptsLastIntactManifestWhenCrashUndoesRepair) {
  int num_rolled_back = 0;
  for (uint64_t seed = 1; seed <= 100; ++seed) {
    FaultEnv disk(AsynchronousDiskOptions(), Random(seed));
    Fill(disk);
    const auto corrupt_log = [&](uint64_t number) {
      disk.CorruptLog(static_cast<Damage>(number % kNumDamageKinds), "log",
                      Random(1000 * seed + number));
    };
    for (uint64_t i = 1; i <= 50; ++i) corrupt_log(i);
    const std::string repaired_path =
        CountCorruptSectors(disk, "log/manifest-a") == 0 ? "log/manifest-b" : "log/manifest-a";
    if (auto file = disk.Open(repaired_path); file.ok()) {
      for (int i = 0; i < 16; ++i) {
        ASSERT_TRUE((*file)->WriteAt(i * kDiskSectorSize, SectorData(i)).ok());
      }
      ASSERT_TRUE((*file)->Sync().ok());
    }
    disk.LosePower();
    num_rolled_back += CountCorruptSectors(disk, repaired_path) == 0 ? 0 : 1;
    disk.StartProcess();
    for (uint64_t i = 51; i <= 150; ++i) corrupt_log(i);
    EXPECT_TRUE(CountCorruptSectors(disk, "log/manifest-a") == 0 ||
                CountCorruptSectors(disk, "log/manifest-b") == 0)
        << seed;
  }
  EXPECT_GT(num_rolled_back, 0);
}

TEST_F(FaultEnvDamageTest, WriteRepairsUnreadableSector) {
  const std::string location = disk_.CorruptLog(Damage::kUnreadable, "log", Random(3));
  ASSERT_THAT(location, Not(IsEmpty()));
  const size_t separator = location.find('@');
  auto file = disk_.Open(location.substr(0, separator)).value();
  const auto offset = std::stoull(location.substr(separator + 1));
  EXPECT_FALSE(file->ReadAt(0, 16 * kDiskSectorSize).ok());
  ASSERT_TRUE(file->WriteAt(offset, std::string(kDiskSectorSize, 'z')).ok());
  EXPECT_TRUE(file->ReadAt(0, 16 * kDiskSectorSize).ok());
}

TEST(FaultEnvTest, RetryingFailedSyncDoesNotMakeWritesDurable) {
  int num_lost = 0;
  for (uint64_t seed = 1; seed <= 50; ++seed) {
    FaultEnv disk(AsynchronousDiskOptions(), Random(seed));
    ASSERT_TRUE(disk.CreateDirs("d").ok());
    auto file = disk.CreateZeroed("d/f", 8).value();
    ASSERT_TRUE(file->Sync().ok());
    ASSERT_TRUE(disk.SyncDir("d").ok());
    ASSERT_TRUE(file->WriteAt(0, "new").ok());
    disk.SetErrorMode(FaultEnv::ErrorMode::kSyncsFail);
    EXPECT_FALSE(file->Sync().ok());
    disk.SetErrorMode(FaultEnv::ErrorMode::kNone);
    EXPECT_TRUE(file->Sync().ok());
    disk.Settle();
    disk.KillProcess();
    EXPECT_EQ(disk.Open("d/f").value()->ReadAt(0, 3).value(), "new")
        << "the data is still in the page cache";
    disk.LosePower();
    num_lost += disk.Open("d/f").value()->ReadAt(0, 3).value() == "new" ? 0 : 1;
  }
  EXPECT_GT(num_lost, 0);
}

// The second write ends at a sector boundary, so it must not make the following sector dirty.
TEST(FaultEnvTest, WriteAfterFailedSyncPersistsOnlyItsOwnSectors) {
  const std::string sector(kDiskSectorSize, 'x');
  int num_lost = 0;
  for (uint64_t seed = 1; seed <= 50; ++seed) {
    FaultEnv disk(AsynchronousDiskOptions(), Random(seed));
    ASSERT_TRUE(disk.CreateDirs("d").ok());
    auto file = disk.CreateZeroed("d/f", 2 * kDiskSectorSize).value();
    ASSERT_TRUE(file->Sync().ok());
    ASSERT_TRUE(disk.SyncDir("d").ok());
    disk.Settle();
    ASSERT_TRUE(file->WriteAt(0, sector + sector).ok());
    disk.SetErrorMode(FaultEnv::ErrorMode::kSyncsFail);
    EXPECT_FALSE(file->Sync().ok());
    disk.SetErrorMode(FaultEnv::ErrorMode::kNone);
    ASSERT_TRUE(file->WriteAt(0, sector).ok());
    ASSERT_TRUE(file->Sync().ok());
    disk.Settle();
    disk.LosePower();
    file = disk.Open("d/f").value();
    EXPECT_EQ(file->ReadAt(0, kDiskSectorSize).value(), sector);
    num_lost += file->ReadAt(kDiskSectorSize, kDiskSectorSize).value() == sector ? 0 : 1;
  }
  EXPECT_GT(num_lost, 0);
}

TEST(FaultEnvTest, FullDiskRejectsGrowthButAllowsOverwrites) {
  FaultEnv disk(AsynchronousDiskOptions(), Random(1));
  ASSERT_TRUE(disk.CreateDirs("d").ok());
  auto file = disk.CreateZeroed("d/f", 8).value();
  disk.SetErrorMode(FaultEnv::ErrorMode::kFull);
  EXPECT_TRUE(file->WriteAt(0, "12345678").ok());
  EXPECT_TRUE(absl::IsResourceExhausted(file->WriteAt(1, "12345678")));
  EXPECT_TRUE(absl::IsResourceExhausted(disk.CreateZeroed("d/g", 8).status()));
  EXPECT_EQ(file->ReadAt(0, 8).value(), "12345678");
}

TEST(FaultEnvTest, ReportsInjectedErrors) {
  std::vector<DiskEvent> events;
  FaultEnv disk({.on_event = [&events](DiskEvent event) { events.push_back(event); }}, Random(1));
  disk.SetFull(true);
  EXPECT_FALSE(disk.CreateZeroed("d/f", 8).ok());
  disk.SetErrorMode(FaultEnv::ErrorMode::kSyncsFail);
  EXPECT_FALSE(disk.SyncDir("d").ok());
  EXPECT_THAT(events, ElementsAre(DiskEvent::kDiskFull, DiskEvent::kSyncFailed));
}

TEST(FaultEnvTest, InjectedFailurePersistsUntilRestart) {
  FaultEnv disk;
  disk.FailFrom(2);  // The second operation and all later ones fail.
  const auto file = disk.CreateZeroed("d/f", 3).value();
  EXPECT_TRUE(absl::IsInternal(file->WriteAt(0, "new")));
  EXPECT_TRUE(absl::IsInternal(file->Sync()));
  EXPECT_EQ(disk.operation_count(), 3u);
  disk.RestartProcess();
  EXPECT_EQ(disk.Contents("d/f"), "new") << "the failed write reached the page cache";
  EXPECT_TRUE(disk.SyncDir("d").ok());
}

TEST(FaultEnvTest, ModifiedContentsSurviveRestartAndAreDurableInClone) {
  FaultEnv disk;
  ASSERT_TRUE(disk.CreateZeroed("d/f", 3).ok());
  std::string& contents = disk.Contents("d/f");
  contents[0] = 'a';
  disk.RestartProcess();
  const auto clone = disk.Clone();
  contents[0] = 'b';
  Random random(1);
  clone->PowerCycle(random);
  EXPECT_EQ(clone->Contents("d/f")[0], 'a');
  EXPECT_EQ(disk.Contents("d/f")[0], 'b');
}

TEST(FaultEnvTest, PowerLossRestoresDirectoryAlongWithRemovedFile) {
  int num_restored = 0;
  for (uint64_t seed = 1; seed <= 50; ++seed) {
    FaultEnv disk;
    ASSERT_TRUE(disk.CreateDirs("d").ok());
    ASSERT_TRUE(disk.CreateZeroed("d/f", 0).ok());
    ASSERT_TRUE(disk.SyncDir("d").ok());
    ASSERT_TRUE(disk.Remove("d/f").ok());
    ASSERT_TRUE(disk.Remove("d").ok());
    Random random(seed);
    disk.PowerCycle(random);
    const bool is_restored = disk.Open("d/f").ok();
    EXPECT_EQ(disk.List("d").ok(), is_restored) << seed;
    num_restored += is_restored ? 1 : 0;
  }
  EXPECT_GT(num_restored, 0);
}

}  // namespace
}  // namespace synod::storage
