// Runs synodctl in the test process and captures its output. Not thread-safe.
#ifndef SYNOD_TESTS_UNIT_TOOLS_CTL_RUN_SYNODCTL_H_
#define SYNOD_TESTS_UNIT_TOOLS_CTL_RUN_SYNODCTL_H_

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/tools/ctl/program.h"

namespace synod::ctl {

struct Outcome {
  ExitCode code;
  std::string output;  // Standard output, followed by standard error.
};

inline Outcome RunWithEndpoints(const std::string& endpoints,
                                const std::vector<std::string>& arguments) {
  const std::string endpoints_flag = absl::StrCat("--endpoints=", endpoints);
  std::vector<const char*> argv = {"synodctl", endpoints_flag.c_str()};
  for (const std::string& argument : arguments) argv.push_back(argument.c_str());
  ::testing::internal::CaptureStdout();
  ::testing::internal::CaptureStderr();
  const ExitCode code = Run(static_cast<int>(argv.size()), argv.data());
  return {code,
          ::testing::internal::GetCapturedStdout() + ::testing::internal::GetCapturedStderr()};
}

}  // namespace synod::ctl

#endif  // SYNOD_TESTS_UNIT_TOOLS_CTL_RUN_SYNODCTL_H_
