// The main function for all test binaries. If any test is skipped, the exit code makes CTest report
// the whole binary as skipped. Otherwise, the binary would be reported as passed even though some
// of its tests did not run.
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
  const int num_skipped_tests = ::testing::UnitTest::GetInstance()->skipped_test_count();
  if (num_skipped_tests == 0) return 0;
  std::cout << num_skipped_tests << " tests were skipped\n";
  return kSkippedExitCode;
}
