// The main function of all test programs.
//
//   api_tests [GOOGLETEST_FLAG ...] [SOURCE_FILE ...]
//
// If source files are given, only the tests that they define are run. If any test is skipped, the
// exit code makes CTest report the whole run as skipped instead of passed.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <iostream>
#include <string>
#include <vector>

#include "absl/cleanup/cleanup.h"
#include "common/process/deadlock_detection.h"

namespace {

constexpr int kSkippedExitCode = 77;  // SKIP_RETURN_CODE in cmake/SynodTesting.cmake.

// Extends GoogleTest's filter to exclude the tests that are not defined in one of `sources`.
void SelectSources(const ::testing::UnitTest& tests, const std::vector<std::string>& sources) {
  std::string filter = GTEST_FLAG_GET(filter);
  if (filter.find('-') == std::string::npos) filter += '-';
  for (int i = 0; i < tests.total_test_suite_count(); ++i) {
    const ::testing::TestSuite& suite = *tests.GetTestSuite(i);
    for (int j = 0; j < suite.total_test_count(); ++j) {
      const ::testing::TestInfo& test = *suite.GetTestInfo(j);
      const auto defines_test = [&](const std::string& source) {
        return std::string(test.file()).ends_with("/" + source);
      };
      if (std::any_of(sources.begin(), sources.end(), defines_test)) continue;
      filter += std::string(":") + suite.name() + "." + test.name();
    }
  }
  GTEST_FLAG_SET(filter, filter);
}

// Shortens the filter after GoogleTest has applied it, because GoogleTest prints it.
class FilterHider final : public ::testing::EmptyTestEventListener {
  void OnTestProgramStart(const ::testing::UnitTest&) override { GTEST_FLAG_SET(filter, "*"); }
};

}  // namespace

int main(int argc, char** argv) {
  synod::DisableDeadlockDetection();
  ::testing::InitGoogleMock(&argc, argv);
  // Keeps the files in ::testing::TempDir() apart from those of other runs and other users.
  std::string temp_dir = ::testing::TempDir() + "synod-XXXXXX";
  if (mkdtemp(temp_dir.data()) == nullptr) {
    std::perror(temp_dir.c_str());
    return 1;
  }
  setenv("TEST_TMPDIR", (temp_dir + "/").c_str(), /*overwrite=*/1);
  const absl::Cleanup remove_temp_dir = [&] { std::filesystem::remove_all(temp_dir); };

  ::testing::UnitTest& tests = *::testing::UnitTest::GetInstance();
  if (argc > 1) {
    SelectSources(tests, {argv + 1, argv + argc});
    tests.listeners().Append(new FilterHider);
  }
  if (const int exit_code = RUN_ALL_TESTS(); exit_code != 0) return exit_code;
  if (tests.test_to_run_count() == 0) {
    std::cout << "no test matches the arguments\n";
    return 1;
  }
  return tests.skipped_test_count() == 0 ? 0 : kSkippedExitCode;
}
