// Lets a test double as a benchmark. A duration depends on the machine and its load, so a test only
// prints it. `tests/release.sh speed` runs these tests alone, and holds them to their targets.
#ifndef SYNOD_TESTS_SUPPORT_SPEED_TARGET_H_
#define SYNOD_TESTS_SUPPORT_SPEED_TARGET_H_

#include <gtest/gtest.h>

#include <cstdlib>
#include <iostream>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod::testing {

inline void ReportSpeed(absl::string_view what, absl::Duration measured, absl::Duration target) {
  std::cout << what << ": " << measured << " (target: " << target << ")\n";
  if (std::getenv("SYNOD_BENCHMARK") != nullptr) {
    EXPECT_LT(measured, target) << what;
  }
}

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_SPEED_TARGET_H_
