#include "services/datadir/wal_dir.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>

#include "services/datadir/cluster_files.h"
#include "services/datadir/data_dir.h"
#include "tests/support/process/temp_dir.h"

namespace synod::node {
namespace {

using ::testing::HasSubstr;

class WalDirTest : public ::testing::Test {
 protected:
  std::string Link(const std::string& data, const std::string& wal) const {
    return std::string(datadir::LinkWalDir(dir_ / data, dir_ / wal).message());
  }
  bool Exists(const std::string& name) const { return std::filesystem::exists(dir_ / name); }

  const testing::TempDir dir_;
};

TEST_F(WalDirTest, LinksOnceAndNeverSwitchesLogs) {
  ASSERT_EQ(Link("data", "wal"), "");
  testing::WriteFile(dir_ / "data/log/identity", "x");
  EXPECT_TRUE(Exists("wal/identity"));
  EXPECT_EQ(Link("data", "wal/"), "");
  EXPECT_THAT(Link("data", "other"), HasSubstr("to move the log"));
  EXPECT_THAT(Link("second-data", "wal"), HasSubstr("contains a log"));
  EXPECT_FALSE(Exists("other") || Exists("second-data"));
}

TEST_F(WalDirTest, KeepsLogThatIsInDataDirectory) {
  ASSERT_EQ(Link("data", "data/log"), "");
  EXPECT_THAT(Link("data", "wal"), HasSubstr("to move the log"));
  EXPECT_THAT(Link("same", "same"), HasSubstr("is the data directory"));
}

TEST_F(WalDirTest, CopyOfDataDirCannotUseLogOfOriginal) {
  ASSERT_EQ(Link("data", "wal"), "");
  ASSERT_EQ(Link("copy", "wal"), "");
  const auto open = [this](const std::string& name) {
    datadir::DataDir::Options options;
    options.env = storage::Env::Posix();
    options.path = dir_ / name;
    options.cluster = ClusterId(1);
    options.self = NodeId(1);
    options.new_incarnation = 1;
    return datadir::DataDir::Open(std::move(options));
  };
  auto original = open("data");
  ASSERT_TRUE(original.ok()) << original.status();
  EXPECT_THAT(std::string(open("copy").status().message()),
              HasSubstr("copy/log: in use by another process"));
  EXPECT_TRUE(absl::IsFailedPrecondition(datadir::EraseLinkedLog(dir_ / "copy")));

  original->reset();
  EXPECT_THAT(std::string(open("copy").status().message()), HasSubstr("links to the log of"));
  std::filesystem::rename(dir_ / "data", dir_ / "moved");
  EXPECT_TRUE(open("moved").ok());
  EXPECT_FALSE(open("copy").ok());
}

TEST_F(WalDirTest, RejectsLogOfEtcd) {
  std::filesystem::create_directory(dir_ / "wal");
  testing::WriteFile(dir_ / "wal/0000000000000000-0000000000000000.wal", "x");
  EXPECT_THAT(Link("data", "wal"), HasSubstr("synodctl migrate"));
}

TEST_F(WalDirTest, RemovedMemberErasesOnlyItsLog) {
  ASSERT_EQ(Link("data", "wal"), "");
  testing::WriteFile(dir_ / "wal/identity", "x");
  testing::WriteFile(dir_ / "wal/unrelated", "x");
  ASSERT_TRUE(datadir::EraseRemovedMember(storage::Env::Posix(), dir_ / "data").ok());
  EXPECT_FALSE(Exists("wal/identity"));
  EXPECT_TRUE(Exists("wal/unrelated"));
  EXPECT_EQ(Link("data", "wal"), "");
}

}  // namespace
}  // namespace synod::node
