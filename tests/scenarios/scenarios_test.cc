// Runs each scenario file as a test and checks that its output matches the recorded output.
#include <gtest/gtest.h>

#include <filesystem>
#include <string>

#include "tests/scenarios/runner.h"

namespace synod::scenarios {
namespace {

class ScenarioTest : public testing::TestWithParam<std::string> {};

TEST_P(ScenarioTest, MatchesRecordedOutput) {
  const absl::Status status = Check(GetParam());
  EXPECT_TRUE(status.ok())
      << status.message()
      << "\nIf the change is intended, run build/<preset>/bin/scenarios --rewrite " << GetParam()
      << " and review the diff.";
}

std::string ScenarioTestName(const testing::TestParamInfo<std::string>& file) {
  return std::filesystem::path(file.param).stem().string();
}

INSTANTIATE_TEST_SUITE_P(Files, ScenarioTest, testing::ValuesIn(ListScenarios(SYNOD_SCENARIOS_DIR)),
                         ScenarioTestName);

}  // namespace
}  // namespace synod::scenarios
