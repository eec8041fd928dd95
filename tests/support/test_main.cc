// The main function for all test binaries. If any test is skipped, the exit code makes CTest report
// the binary as skipped, so that a passing summary cannot hide tests that did not run.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <iostream>

namespace {

constexpr int kSkipped = 77;  // SKIP_RETURN_CODE in cmake/SynodTesting.cmake.

}  // namespace

int main(int argc, char** argv) {
  ::testing::InitGoogleMock(&argc, argv);
  const int failed = RUN_ALL_TESTS();
  if (failed != 0) return failed;
  const int skipped = ::testing::UnitTest::GetInstance()->skipped_test_count();
  if (skipped == 0) return 0;
  std::cout << skipped << " tests were skipped\n";
  return kSkipped;
}
