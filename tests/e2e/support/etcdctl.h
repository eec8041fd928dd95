// Runs etcdctl or synodctl and normalizes the output so that it can be compared across clusters.
#ifndef SYNOD_TESTS_E2E_SUPPORT_ETCDCTL_H_
#define SYNOD_TESTS_E2E_SUPPORT_ETCDCTL_H_

#include <string>
#include <vector>

#include "tests/support/process/process.h"

namespace synod::e2e {

struct Step {  // One invocation of the program.
  std::vector<std::string> arguments;
  std::string input;  // Passed on stdin.
};

// Runs `step` and strips cluster IDs, member IDs, Raft terms and etcdctl's log lines from the
// output.
testing::ProcessResult RunStep(const std::string& program, const std::string& endpoint,
                               const Step& step);

// Like RunStep(), but returns a single string: the line "exit CODE", then stdout, then stderr.
std::string RunStepAsText(const std::string& program, const std::string& endpoint,
                          const Step& step);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_ETCDCTL_H_
