#include "tests/lint/wall_clock.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"

namespace synod::lint {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::StartsWith;

TEST(WallClockTest, SourceTreeHasNoForbiddenUses) {
  const SourceTree tree = ReadProductionSources(SYNOD_SOURCE_DIR);
  ASSERT_TRUE(tree.contains("common/base/clock.h")) << "the sources were not found";
  EXPECT_THAT(WallClockUses(tree), IsEmpty());
}

TEST(WallClockTest, CatchesEachForbiddenUse) {
  for (const char* use : {"clock->Wall()", "absl::Now()", "std::chrono::system_clock::now()",
                          "std::time(nullptr)", "clock_gettime(CLOCK_REALTIME, &now)",
                          "gettimeofday(&now, nullptr)", "mutex_.AwaitWithTimeout(ready, timeout)",
                          "done.WaitForNotificationWithTimeout(timeout)"}) {
    const SourceTree tree = {
        {"services/store/kv/a.cc", std::string("// text\n  Use(") + use + ");\n"}};
    EXPECT_THAT(WallClockUses(tree), ::testing::Contains(StartsWith("services/store/kv/a.cc:2: ")))
        << use;
  }
}

TEST(WallClockTest, AllowsUseInListedPaths) {
  const std::string source_line =
      "context.set_deadline(std::chrono::system_clock::now() + timeout);\n";
  EXPECT_THAT(WallClockUses({{"services/api/a.cc", source_line}}), IsEmpty());
  EXPECT_THAT(WallClockUses({{"services/node/a.cc", source_line}}),
              ElementsAre("services/node/a.cc:1: system_clock reads the wall clock"));
}

TEST(WallClockTest, IgnoresComments) {
  EXPECT_THAT(WallClockUses({{"services/store/kv/a.cc", "// not absl::Now()\n"}}), IsEmpty());
}

}  // namespace
}  // namespace synod::lint
