#include "services/tools/ctl/commands/backup_directory.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <string>

#include "tests/support/process/temp_dir.h"

namespace synod::ctl {
namespace {

using std::filesystem::exists;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr ClusterUuid kCluster(1, 0xabc);

std::string CreateBackup(const BackupDirectory& directory, int64_t unix_seconds,
                         ClusterUuid cluster = kCluster) {
  const std::string path = directory.PathFor(absl::FromUnixSeconds(unix_seconds), cluster);
  testing::WriteFile(path, "backup");
  return path;
}

TEST(BackupDirectoryTest, DeletesOldestBackups) {
  const testing::TempDir dir;
  const BackupDirectory directory = BackupDirectory::Open(dir / "new/").value();
  const std::string first = CreateBackup(directory, 9);
  const std::string second = CreateBackup(directory, 10);
  const std::string third = CreateBackup(directory, 100'000);
  EXPECT_EQ(first, dir / "new/synod-19700101T000009.000Z-00000abc.db");
  EXPECT_THAT(directory.Prune(kCluster, 4, third).value(), IsEmpty());
  EXPECT_THAT(directory.Prune(kCluster, 2, third).value(), ElementsAre(first));
  EXPECT_TRUE(!exists(first) && exists(second) && exists(third));
}

TEST(BackupDirectoryTest, DeletesOnlySurplusBeforeNewBackup) {
  const testing::TempDir dir;
  const BackupDirectory directory = BackupDirectory::Open(dir.path()).value();
  const std::string first = CreateBackup(directory, 1);
  CreateBackup(directory, 2);
  EXPECT_THAT(directory.Prune(kCluster, 2, "").value(), IsEmpty());
  EXPECT_THAT(directory.Prune(kCluster, 1, "").value(), ElementsAre(first));
}

TEST(BackupDirectoryTest, IgnoresStaleBackupsAndOtherClusters) {
  const testing::TempDir dir;
  const BackupDirectory directory = BackupDirectory::Open(dir.path()).value();
  CreateBackup(directory, 1, ClusterUuid(1, 0xdef));
  CreateBackup(directory, 2, ClusterUuid());
  CreateBackup(directory, 3);
  const std::string forced = CreateBackup(directory, 4);
  std::filesystem::rename(forced, BackupDirectory::StalePath(forced));
  EXPECT_THAT(directory.Prune(kCluster, 2, CreateBackup(directory, 5)).value(), IsEmpty());
}

TEST(BackupDirectoryTest, KeepsNewBackupAfterClockIsSetBack) {
  const testing::TempDir dir;
  const BackupDirectory directory = BackupDirectory::Open(dir.path()).value();
  const std::string future = CreateBackup(directory, 1000);
  EXPECT_THAT(directory.Prune(kCluster, 1, CreateBackup(directory, 1)).value(),
              ElementsAre(future));
}

TEST(BackupDirectoryTest, RemovesOnlyItsOwnFiles) {
  const testing::TempDir dir;
  const std::string partial = dir / "synod-19700101T000001.000Z-00000abc.db.part";
  const std::string link = dir / "synod-19700101T000002.000Z-00000abc.db";
  const std::vector<std::string> foreign_files = {
      dir / "synod-old.db", dir / "manual.db.part",
      dir / "synod-19700101T000001.000Z-00000abc.db.gz"};
  testing::WriteFile(partial, "");
  for (const std::string& file : foreign_files) testing::WriteFile(file, "");
  std::filesystem::create_symlink(foreign_files[0], link);

  const BackupDirectory directory = BackupDirectory::Open(dir.path()).value();
  EXPECT_THAT(directory.Prune(kCluster, 1, CreateBackup(directory, 5)).value(), IsEmpty());
  EXPECT_FALSE(exists(partial));
  EXPECT_TRUE(exists(link));
  for (const std::string& file : foreign_files) EXPECT_TRUE(exists(file)) << file;
}

TEST(BackupDirectoryTest, RejectsConcurrentBackup) {
  const testing::TempDir dir;
  const BackupDirectory directory = BackupDirectory::Open(dir.path()).value();
  EXPECT_TRUE(absl::IsFailedPrecondition(BackupDirectory::Open(dir.path()).status()));
}

}  // namespace
}  // namespace synod::ctl
