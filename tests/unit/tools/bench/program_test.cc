// Tests how the synod-bench program handles its output files.
#include <string>

#include "absl/time/time.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::bench {
namespace {

using ::testing::HasSubstr;

// Runs synod-bench so that it fails before sending a request: --processes names a PID that does not
// exist.
testing::ProcessResult RunFailingBenchmark(const std::string& output_flag) {
  return testing::RunToCompletion(
      {.argv = {SYNOD_BIN_DIR "/synod-bench", "--processes=2147483647", output_flag}},
      absl::Seconds(30));
}

TEST(BenchProgramTest, FailedRunKeepsEarlierResults) {
  const testing::TempDir directory;
  const std::string path = directory / "results";
  for (const char* flag : {"--json=", "--svg="}) {
    testing::WriteFile(path, "earlier results");
    const testing::ProcessResult result = RunFailingBenchmark(flag + path);
    EXPECT_EQ(result.exit_code, 1) << flag;
    EXPECT_THAT(result.error, HasSubstr("2147483647")) << flag;
    EXPECT_EQ(testing::ReadFile(path), "earlier results") << flag;
  }
}

TEST(BenchProgramTest, RejectsUnwritablePathBeforeRun) {
  const testing::TempDir directory;
  const std::string path = directory / "missing/results";
  for (const char* flag : {"--json=", "--svg="}) {
    const testing::ProcessResult result = RunFailingBenchmark(flag + path);
    EXPECT_EQ(result.exit_code, 1) << flag;
    EXPECT_EQ(result.error, "synod-bench: cannot write " + path + "\n") << flag;
  }
}

}  // namespace
}  // namespace synod::bench
