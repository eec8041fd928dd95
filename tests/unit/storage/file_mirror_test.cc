#include "services/storage/file_mirror.h"

#include <gtest/gtest.h>

#include "services/storage/durable_file.h"
#include "tests/support/disk/fault_env.h"

namespace synod::storage {
namespace {

class FileMirrorTest : public ::testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(env_.CreateDirs("dir").ok());
    mirror_.Update(path_, [&] { EXPECT_TRUE(WriteDurably(&env_, "dir", "file", "good").ok()); });
  }

  void ExpectRepair() {
    EXPECT_EQ(mirror_.Scrub(), absl::OkStatus());
    EXPECT_EQ(mirror_.TakeRepairs(), std::vector{path_});
    EXPECT_EQ(ReadWholeFile(&env_, path_).value_or(""), "good");
  }

  const std::string path_ = "dir/file";
  FaultEnv env_;
  FileMirror mirror_{&env_};
};

TEST_F(FileMirrorTest, RepairsEveryKindOfDamage) {
  for (const char* contents : {"food", "go", "goods"}) {
    env_.Contents(path_) = contents;
    ExpectRepair();
  }
  ASSERT_TRUE(env_.Remove(path_).ok());
  ExpectRepair();
  env_.MakeUnreadable(path_, 0, 1);
  ExpectRepair();
}

TEST_F(FileMirrorTest, ReportsDamageUntilDiskHasRoom) {
  env_.Contents(path_) = "bad";
  env_.SetFull(true);
  EXPECT_TRUE(absl::IsDataLoss(mirror_.Scrub()));
  env_.SetFull(false);
  ExpectRepair();
}

TEST_F(FileMirrorTest, DoesNotRestoreFileThatItsWriterDeleted) {
  mirror_.Update(path_, [&] { EXPECT_TRUE(env_.Remove(path_).ok()); });
  EXPECT_TRUE(mirror_.Scrub().ok());
  EXPECT_FALSE(env_.Open(path_).ok());
}

}  // namespace
}  // namespace synod::storage
