// Runs every fuzz target on its seed inputs, its regression inputs and deterministic mutations of
// both.
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "common/grpc/library_logging.h"
#include "tests/fuzz/mutation.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace {

namespace fs = std::filesystem;

constexpr char kRegressions[] = SYNOD_SOURCE_DIR "/tests/fuzz/regressions";

// Returns the contents of the files in regressions/ whose names start with `target` and a hyphen.
std::vector<std::string> ReadRegressionInputs(const std::string& target) {
  std::vector<std::string> inputs;
  for (const auto& entry : fs::directory_iterator(kRegressions)) {
    if (!entry.path().filename().string().starts_with(target + "-")) continue;
    std::ifstream file(entry.path(), std::ios::binary);
    inputs.emplace_back(std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>());
  }
  return inputs;
}

class ReplayTest : public ::testing::TestWithParam<Target> {
 protected:
  static void SetUpTestSuite() { DisableProtobufLogging(); }
};

TEST_P(ReplayTest, HandlesSeedsRegressionsAndMutations) {
  const Target& target = GetParam();
  std::vector<std::string> inputs = target.seeds();
  for (std::string& input : ReadRegressionInputs(target.name)) inputs.push_back(std::move(input));
  ASSERT_FALSE(inputs.empty());
  target.run("");
  for (const std::string& input : inputs) target.run(input);
  Random random(1);
  for (int i = 0; i < target.mutation_count; ++i) {
    target.run(Mutate(inputs[random.Below(inputs.size())], inputs, random));
  }
}

INSTANTIATE_TEST_SUITE_P(Targets, ReplayTest, ::testing::ValuesIn(Targets()),
                         [](const auto& param_info) { return std::string(param_info.param.name); });

TEST(RegressionsTest, EveryFileNameStartsWithTargetName) {
  for (const auto& entry : fs::directory_iterator(kRegressions)) {
    const std::string name = entry.path().filename().string();
    if (name == "README.md") continue;
    EXPECT_NE(FindTarget(name.substr(0, name.find('-'))), nullptr) << name;
  }
}

}  // namespace
}  // namespace synod::fuzz
