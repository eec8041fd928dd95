// Runs etcdctl, or synodctl with the same words, and gives what it printed in a form that can be
// compared between two clusters.
#ifndef SYNOD_TESTS_E2E_SUPPORT_ETCDCTL_H_
#define SYNOD_TESTS_E2E_SUPPORT_ETCDCTL_H_

#include <string>
#include <vector>

#include "tests/support/process/process.h"

namespace synod::e2e {

struct Step {
  std::vector<std::string> arguments;
  std::string input;
};

// Without what may differ: who the clusters are, and in etcdctl's error log the connection.
testing::ProcessResult RunStep(const std::string& program, const std::string& endpoint,
                               const Step& step);

// The same in one text: "exit CODE", output, errors.
std::string RunToText(const std::string& program, const std::string& endpoint, const Step& step);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_ETCDCTL_H_
