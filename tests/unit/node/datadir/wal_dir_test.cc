#include "services/node/datadir/wal_dir.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <filesystem>

#include "common/base/clock.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/data_dir.h"
#include "tests/support/process/temp_dir.h"

namespace synod::node {
namespace {

using ::testing::HasSubstr;

class WalDirTest : public ::testing::Test {
 protected:
  std::string Link(const std::string& data, const std::string& wal) const {
    return std::string(datadir::LinkWalDir(dir_ / data, dir_ / wal).message());
  }
  absl::Status Retire(const std::string& data) const {
    return datadir::RetireMember(storage::Env::Posix(), dir_ / data);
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
  EXPECT_TRUE(absl::IsFailedPrecondition(Retire("copy")));

  original->reset();
  EXPECT_THAT(std::string(open("copy").status().message()), HasSubstr("links to the log of"));
  EXPECT_TRUE(absl::IsFailedPrecondition(Retire("copy")));
  std::filesystem::rename(dir_ / "data", dir_ / "moved");
  EXPECT_TRUE(open("moved").ok());
  EXPECT_FALSE(open("copy").ok());
}

TEST_F(WalDirTest, RewritesUnreadableOwner) {
  ASSERT_EQ(Link("data", "wal"), "");
  // Like a file with a bad sector, a named pipe can be opened, but pread() fails.
  ASSERT_EQ(mkfifo((dir_ / "wal/owner").c_str(), 0600), 0);
  ASSERT_EQ(datadir::ClaimLinkedLog(dir_ / "data"), absl::OkStatus());
  EXPECT_EQ(testing::ReadFile(dir_ / "wal/owner"),
            std::filesystem::canonical(dir_ / "data").string());
}

TEST_F(WalDirTest, RejectsLogOfEtcd) {
  std::filesystem::create_directory(dir_ / "wal");
  testing::WriteFile(dir_ / "wal/0000000000000000-0000000000000000.wal", "x");
  EXPECT_THAT(Link("data", "wal"), HasSubstr("synodctl migrate"));
}

class RemovedDataTest : public WalDirTest {
 protected:
  void SetUp() override {
    ASSERT_EQ(Link("data", "wal"), "");
    for (const char* name : {"wal/identity", "wal/unrelated", "data/state-control"}) {
      testing::WriteFile(dir_ / name, "x");
    }
    for (int i = 0; i < 2; ++i) ASSERT_EQ(Retire("data"), absl::OkStatus());
    name_ = storage::Env::Posix()->List(dir_ / "data")->back();
  }
  // Returns whether any of the retained data remains.
  bool Survives(absl::Time cutoff, std::optional<uint64_t> min_free_bytes) {
    datadir::ExpireRemovedData(dir_ / "data", cutoff, min_free_bytes, logger_);
    return Exists("data/" + name_) || Exists("wal/" + name_);
  }

  SystemClock clock_;
  Logger logger_{{}, &clock_, [](absl::string_view) {}};
  std::string name_;
};

TEST_F(RemovedDataTest, IsKeptUntilItExpires) {
  EXPECT_TRUE(Survives(clock_.Wall() - absl::Hours(1), 0));
  EXPECT_TRUE(Exists("data/" + name_ + "/log/identity"));
  EXPECT_TRUE(Exists("data/" + name_ + "/state-control"));

  ASSERT_EQ(Link("data", "wal"), "");
  testing::WriteFile(dir_ / "wal/identity", "new member");
  testing::WriteFile(dir_ / "data/removed-notes", "x");
  EXPECT_FALSE(Survives(clock_.Wall() + absl::Hours(1), std::nullopt));
  EXPECT_TRUE(Exists("wal/identity") && Exists("wal/unrelated") && Exists("data/removed-notes"));
}

TEST_F(RemovedDataTest, IsDeletedEarlyIfNewMemberNeedsSpace) {
  EXPECT_FALSE(Survives(absl::InfinitePast(), uint64_t{1} << 60));
}

TEST_F(RemovedDataTest, IsKeptUnlessNewMemberBelongsToSameCluster) {
  storage::Env* const env = storage::Env::Posix();
  const ClusterUuid uuid = *ClusterUuid::Parse("11111111-1111-4111-8111-111111111111");
  const ClusterUuid other = *ClusterUuid::Parse("22222222-2222-4222-8222-222222222222");
  ASSERT_TRUE(datadir::WriteClusterUuid(env, dir_ / ("data/" + name_), uuid).ok());
  ASSERT_EQ(Link("data", "wal"), "");
  EXPECT_TRUE(Survives(absl::InfiniteFuture(), uint64_t{1} << 60));
  ASSERT_TRUE(datadir::WriteClusterUuid(env, dir_ / "data", other).ok());
  EXPECT_TRUE(Survives(absl::InfiniteFuture(), uint64_t{1} << 60));
  ASSERT_TRUE(datadir::WriteClusterUuid(env, dir_ / "data", uuid).ok());
  EXPECT_FALSE(Survives(absl::InfiniteFuture(), 0));
}

TEST_F(RemovedDataTest, ExpiryOfCopyKeepsLogOfOriginal) {
  using std::filesystem::copy_options;
  std::filesystem::copy(dir_ / "data", dir_ / "copy",
                        copy_options::recursive | copy_options::copy_symlinks);
  datadir::ExpireRemovedData(dir_ / "copy", absl::InfiniteFuture(), std::nullopt, logger_);
  EXPECT_FALSE(Exists("copy/" + name_));
  EXPECT_TRUE(Exists("data/" + name_ + "/log/identity"));
}

}  // namespace
}  // namespace synod::node
