#include "services/recovery/replacement.h"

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
  absl::StatusOr<std::unique_ptr<storage::File>> Open(const std::string&) override {
    return Killed();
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
    EXPECT_EQ(IsBeingReplaced(dir.path()), is_committed && !is_complete);
    EXPECT_TRUE(HasUnfinishedReplacement(dir.path()));

    // The restarts crash too, each one step later than the last.
    for (int restart_limit = 0;; ++restart_limit) {
      ASSERT_LT(restart_limit, 100);
      InterruptedEnv restart_env(restart_limit);
      if (FinishReplacement(&restart_env, dir.path()).ok()) break;
    }
    if (!is_committed) std::filesystem::remove_all(dir / "pre-recovery");
    EXPECT_EQ(ReadFiles(dir.path()), is_committed ? replaced_files : old_files);
    EXPECT_FALSE(HasUnfinishedReplacement(dir.path()));
    if (is_complete) break;
  }
}

}  // namespace
}  // namespace synod::recovery
