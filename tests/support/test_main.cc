// The main function for all test binaries. If any test is skipped, the exit code makes CTest report
// the binary as skipped, so that a passing summary cannot hide tests that did not run.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <iostream>

namespace {

constexpr int kSkippedExitCode = 77;  // SKIP_RETURN_CODE in cmake/SynodTesting.cmake.

}  // namespace

int main(int argc, char** argv) {
  ::testing::InitGoogleMock(&argc, argv);
  const int exit_code = RUN_ALL_TESTS();
  if (exit_code != 0) return exit_code;
  const int skipped_tests = ::testing::UnitTest::GetInstance()->skipped_test_count();
  if (skipped_tests == 0) return 0;
  std::cout << skipped_tests << " tests were skipped\n";
  return kSkippedExitCode;
}
