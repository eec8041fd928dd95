#include "services/node/recovery/replacement.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <map>
#include <string>

#include "tests/support/process/temp_dir.h"

namespace synod::recovery {
namespace {

using Files = std::map<std::string, std::string>;

// Performs the first `limit` modifications and fails all later ones, like a process that is killed.
class InterruptedEnv final : public storage::Env {
 public:
  explicit InterruptedEnv(int limit) : remaining_(limit) {}

  absl::Status Rename(const std::string& from, const std::string& to) override {
    return remaining_-- > 0 ? Posix()->Rename(from, to) : Killed();
  }
  absl::Status Remove(const std::string& path) override {
    return remaining_-- > 0 ? Posix()->Remove(path) : Killed();
  }
  absl::Status SyncDir(const std::string&) override { return absl::OkStatus(); }
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    return Posix()->List(dir);
  }
  absl::Status CreateDirs(const std::string& dir) override {
    return remaining_-- > 0 ? Posix()->CreateDirs(dir) : Killed();
  }
  absl::StatusOr<std::unique_ptr<storage::File>> Open(const std::string& path) override {
    return Posix()->Open(path);
  }
  absl::StatusOr<std::unique_ptr<storage::File>> CreateZeroed(const std::string&,
                                                              uint64_t) override {
    return Killed();
  }

 private:
  static absl::Status Killed() { return absl::AbortedError("killed"); }

  int remaining_;
};

void WriteFiles(const std::filesystem::path& dir, const Files& files) {
  for (const auto& [name, contents] : files) {
    create_directories((dir / name).parent_path());
    testing::WriteFile(dir / name, contents);
  }
}

Files ReadFiles(const std::string& dir) {
  Files files;
  for (const auto& entry : std::filesystem::recursive_directory_iterator(dir)) {
    if (!entry.is_regular_file()) continue;
    files[entry.path().lexically_relative(dir)] = testing::ReadFile(entry.path());
  }
  return files;
}

TEST(ReplaceDataDirTest, LeavesOldOrNewContentsAfterCrashAtAnyStep) {
  const Files old_files = {{"log/identity", "old"},   {"log/segment", "old"},
                           {"state/CURRENT", "old"},  {"state-2/CURRENT", "old"},
                           {"state-control", "old"},  {"snapshots/1/CURRENT", "old"},
                           {"notes.txt", "unrelated"}};
  const Files new_files = {{"log/identity", "new"}, {"state/CURRENT", "new"}};
  Files replaced_files = new_files;
  for (const auto& [name, contents] : old_files) {
    replaced_files[contents == "old" ? "pre-recovery/" + name : name] = contents;
  }
  for (int limit = 0;; ++limit) {
    SCOPED_TRACE(limit);
    const testing::TempDir dir;
    WriteFiles(dir.path(), old_files);
    WriteFiles(dir / "pre-recovery", {{"log/identity", "older"}});
    WriteFiles(dir / "synod-recovery-1/new", new_files);
    InterruptedEnv env(limit);
    const bool is_complete = ReplaceDataDir(&env, dir / "synod-recovery-1/new", dir.path()).ok();
    const bool is_committed = !std::filesystem::exists(dir / "synod-recovery-1/new");
    EXPECT_EQ(IsBeingReplaced(dir.path()).value(), is_committed && !is_complete);
    EXPECT_TRUE(HasUnfinishedReplacement(dir.path()).value());

    // The restarts crash too, each one step later than the last.
    for (int restart_limit = 0;; ++restart_limit) {
      ASSERT_LT(restart_limit, 100);
      InterruptedEnv restart_env(restart_limit);
      if (FinishReplacement(&restart_env, dir.path()).ok()) break;
    }
    if (!is_committed) std::filesystem::remove_all(dir / "pre-recovery");
    EXPECT_EQ(ReadFiles(dir.path()), is_committed ? replaced_files : old_files);
    EXPECT_FALSE(HasUnfinishedReplacement(dir.path()).value());
    if (is_complete) break;
  }
}

class LinkedLogTest : public ::testing::Test {
 protected:
  LinkedLogTest() { Reset(); }

  void Reset() const {
    for (const std::string& dir : {data_, wal_}) std::filesystem::remove_all(dir);
    WriteFiles(wal_, {{"identity", "old"}, {"segment-1", "old"}, {"owner", data_}});
    WriteFiles(data_, {{"state/CURRENT", "old"}});
    std::filesystem::create_directory_symlink(wal_, data_ + "/log");
  }
  static absl::Status Replace(const std::string& dir, int limit = 1000) {
    const std::string new_dir = dir + "/synod-recovery-1/new";
    WriteFiles(new_dir,
               {{"log/identity", "new"}, {"log/segment-2", "new"}, {"state/CURRENT", "new"}});
    InterruptedEnv env(limit);
    return ReplaceDataDir(&env, new_dir, dir);
  }

  const testing::TempDir dir_;
  const std::string data_ = dir_ / "data";
  const std::string wal_ = dir_ / "wal";
};

TEST_F(LinkedLogTest, MatchesStateAfterCrashAtAnyStep) {
  const Files old_log = ReadFiles(wal_);
  const Files new_log = {{"identity", "new"},
                         {"segment-2", "new"},
                         {"owner", data_},
                         {"pre-recovery/identity", "old"},
                         {"pre-recovery/segment-1", "old"}};
  for (int limit = 0;; ++limit) {
    SCOPED_TRACE(limit);
    ASSERT_LT(limit, 100);
    Reset();
    const bool is_complete = Replace(data_, limit).ok();
    const bool is_committed = is_complete || IsBeingReplaced(data_).value();
    InterruptedEnv env(1000);
    ASSERT_EQ(FinishReplacement(&env, data_), absl::OkStatus());
    EXPECT_TRUE(std::filesystem::equivalent(data_ + "/log", wal_));
    EXPECT_EQ(ReadFiles(wal_), is_committed ? new_log : old_log);
    EXPECT_EQ(testing::ReadFile(data_ + "/state/CURRENT"), is_committed ? "new" : "old");
    if (is_complete) break;
  }
}

TEST_F(LinkedLogTest, IsNotReplacedThroughCopyOfDataDir) {
  std::filesystem::create_directory(dir_ / "copy");
  std::filesystem::create_directory_symlink(wal_, dir_ / "copy/log");
  EXPECT_TRUE(absl::IsFailedPrecondition(Replace(dir_ / "copy")));
  EXPECT_EQ(testing::ReadFile(wal_ + "/identity"), "old");
}

TEST_F(LinkedLogTest, KeepsEarlierLogWhoseStateWasMovedAway) {
  for (int i = 0; i < 2; ++i) ASSERT_EQ(Replace(data_), absl::OkStatus());
  std::filesystem::rename(data_ + "/pre-recovery", dir_ / "saved");
  EXPECT_TRUE(absl::IsFailedPrecondition(Replace(data_)));
  EXPECT_EQ(testing::ReadFile(dir_ / "saved/log/identity"), "new");
}

}  // namespace
}  // namespace synod::recovery
