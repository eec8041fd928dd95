// Checks that the source tree is within the size limits. Also tests the checker itself on synthetic
// trees.
#include "tests/lint/size_limits.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"

namespace synod::lint {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::StartsWith;

SourceTree TreeWithFiles(const std::string& directory, int count) {
  SourceTree tree;
  for (int i = 0; i < count; ++i) tree.emplace(directory + "/" + std::to_string(i) + ".cc", "");
  return tree;
}

TEST(SizeLimitsTest, SourceTreeIsWithinLimits) {
  const SourceTree tree = ReadAllFiles(SYNOD_SOURCE_DIR);
  ASSERT_TRUE(tree.contains("tests/lint/CMakeLists.txt")) << "the sources were not found";
  EXPECT_THAT(OversizedDirectories(tree), IsEmpty());
  EXPECT_THAT(OversizedFiles(tree), IsEmpty());
}

TEST(SizeLimitsTest, CountsFilesOfAnyTypeButNotSubdirectories) {
  SourceTree tree = TreeWithFiles("common/a", 40);
  tree.merge(TreeWithFiles("common/a/b", 40));
  EXPECT_THAT(OversizedDirectories(tree), IsEmpty());
  tree.emplace("common/a/CMakeLists.txt", "");
  EXPECT_THAT(OversizedDirectories(tree), ElementsAre(StartsWith("common/a: 41 files")));
}

TEST(SizeLimitsTest, CatchesLongCppFiles) {
  const std::string longest_allowed(800, '\n');
  const SourceTree tree = {
      {"common/a.cc", longest_allowed},
      {"common/b.cc", longest_allowed + "\n"},
      {"common/c.h", longest_allowed + "// no newline"},
      {"common/d.txt", longest_allowed + "\n"},
  };
  EXPECT_THAT(OversizedFiles(tree), ElementsAre(StartsWith("common/b.cc: 801 lines"),
                                                StartsWith("common/c.h: 801 lines")));
}

}  // namespace
}  // namespace synod::lint
