// Checks that the source tree has no include cycle and that the checker detects cycles in synthetic
// trees.
#include "tests/lint/include_cycles.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"

namespace synod::lint {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::StartsWith;

TEST(IncludeCyclesTest, SourceTreeHasNoCycles) {
  const SourceTree tree = ReadAllFiles(SYNOD_SOURCE_DIR);
  ASSERT_TRUE(tree.contains("tests/lint/include_cycles.h")) << "the sources were not found";
  for (const std::string& cycle : IncludeCycles(tree)) ADD_FAILURE() << cycle;
}

TEST(IncludeCyclesTest, AcceptsSharedDependency) {
  const SourceTree tree = {
      {"a/a.h", "#include \"b/b.h\"\n#include \"c/c.h\"\n"},
      {"b/b.h", "#include \"c/c.h\"\n"},
      {"c/c.h", ""},
  };
  EXPECT_THAT(IncludeCycles(tree), IsEmpty());
}

TEST(IncludeCyclesTest, IgnoresIncludesWithinDirectoryAndExternalHeadersAndNonSourceFiles) {
  const SourceTree tree = {
      {"a/a.cc", "#include \"a/a.h\"\n#include \"b/b.h\"\n"},
      {"a/a.h", "#include <vector>\n"},
      {"b/b.h", "#include \"a/generated.pb.h\"\n"},
      {"b/notes.txt", "#include \"a/a.h\"\n"},
  };
  EXPECT_THAT(IncludeCycles(tree), IsEmpty());
}

TEST(IncludeCyclesTest, PrintsOneIncludePerEdgeOfCycle) {
  const SourceTree tree = {
      {"a/outside.cc", "#include \"b/b.h\"\n"}, {"b/b.cc", "// text\n#include \"c/c.h\"\n"},
      {"b/b.h", "#include \"c/c.h\"\n"},        {"c/c.h", "#include \"d/d.h\"\n"},
      {"d/d.cc", "#include \"b/b.h\"\n"},       {"d/d.h", ""},
  };
  EXPECT_THAT(IncludeCycles(tree), ElementsAre("include cycle: b -> c -> d -> b\n"
                                               "  b/b.cc:2: includes c/c.h\n"
                                               "  c/c.h:1: includes d/d.h\n"
                                               "  d/d.cc:1: includes b/b.h"));
}

TEST(IncludeCyclesTest, DetectsCycleBetweenDirectoryAndSubdirectory) {
  const SourceTree tree = {
      {"a/a.cc", "#include \"a/b/b.h\"\n"},
      {"a/a.h", ""},
      {"a/b/b.h", "#include \"a/a.h\"\n"},
  };
  EXPECT_THAT(IncludeCycles(tree), ElementsAre(StartsWith("include cycle: a -> a/b -> a\n")));
}

}  // namespace
}  // namespace synod::lint
