#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>

#include "absl/strings/str_cat.h"
#include "services/tools/archive/object_store.h"
#include "tests/support/process/temp_dir.h"

namespace synod::archive {
namespace {

using ::testing::IsEmpty;
using ::testing::UnorderedElementsAre;

class DirectoryStoreTest : public ::testing::Test {
 protected:
  std::vector<std::string> List(const std::string& prefix) {
    std::vector<std::string> objects;
    const absl::Status status = store_->List(prefix, [&](const ObjectInfo& object) {
      objects.push_back(absl::StrCat(object.name, ":", object.bytes));
      return absl::OkStatus();
    });
    EXPECT_TRUE(status.ok()) << status;
    return objects;
  }

  const testing::TempDir directory_;
  const std::unique_ptr<ObjectStore> store_ = OpenObjectStore(directory_ / "root").value();
};

TEST_F(DirectoryStoreTest, PutsListsAndDeletesObjects) {
  EXPECT_THAT(List(""), IsEmpty());
  for (const char* name : {"a/b/c", "a/bc", "d"}) ASSERT_TRUE(store_->Put(name, "old").ok());
  ASSERT_TRUE(store_->Put("d", "newer").ok());
  EXPECT_EQ(store_->Get("d").value(), "newer");
  EXPECT_THAT(List("a/b"), UnorderedElementsAre("a/b/c:3", "a/bc:3"));
  EXPECT_THAT(List("a/b/"), UnorderedElementsAre("a/b/c:3"));
  for (int i = 0; i < 2; ++i) EXPECT_TRUE(store_->Delete("a/b/c").ok());
  EXPECT_TRUE(absl::IsNotFound(store_->Get("a/b/c").status()));
  EXPECT_FALSE(std::filesystem::exists(directory_ / "root/a/b"));
  EXPECT_THAT(List(""), UnorderedElementsAre("a/bc:3", "d:5"));
}

TEST_F(DirectoryStoreTest, HidesPartialFilesAndRemovesAbandonedOnes) {
  ASSERT_TRUE(store_->Put("a", "").ok());
  const std::string abandoned = directory_ / "root/.partial/1";
  const std::string active = directory_ / "root/.partial/2";
  for (const std::string& path : {abandoned, active}) testing::WriteFile(path, "part");
  std::filesystem::last_write_time(abandoned,
                                   std::chrono::file_clock::now() - std::chrono::days(1));
  ASSERT_TRUE(store_->Put("a", "").ok());
  EXPECT_THAT(List(""), UnorderedElementsAre("a:0"));
  EXPECT_FALSE(std::filesystem::exists(abandoned));
  EXPECT_TRUE(std::filesystem::exists(active));
}

TEST_F(DirectoryStoreTest, RejectsNamesOutsideDirectoryAndMistypedUrls) {
  for (const char* name : {"", "/a", "../a", "a/../../b", "a/", ".partial/a"}) {
    EXPECT_TRUE(absl::IsInvalidArgument(store_->Put(name, ""))) << name;
    EXPECT_TRUE(absl::IsInvalidArgument(store_->Get(name).status())) << name;
    EXPECT_TRUE(absl::IsInvalidArgument(store_->Delete(name))) << name;
  }
  for (const char* location : {"", "s3:/bucket", "S3://bucket", "gs://bucket"}) {
    EXPECT_TRUE(absl::IsInvalidArgument(OpenObjectStore(location).status())) << location;
  }
}

TEST_F(DirectoryStoreTest, DoesNotReadOversizedFile) {
  ASSERT_TRUE(store_->Put("a", "").ok());
  std::filesystem::resize_file(directory_ / "root/a", kMaxObjectBytes + 1);
  EXPECT_TRUE(absl::IsDataLoss(store_->Get("a").status()));
}

}  // namespace
}  // namespace synod::archive
