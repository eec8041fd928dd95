// Runs scenario files and compares the actual output with the recorded output.
#ifndef SYNOD_TESTS_SCENARIOS_RUNNER_H_
#define SYNOD_TESTS_SCENARIOS_RUNNER_H_

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "tests/scenarios/script.h"

namespace synod::scenarios {

// Runs `script` and returns a copy with the actual output. Returns InvalidArgument ("LINE: reason")
// if a command is unknown, has invalid arguments or fails.
absl::StatusOr<Script> Run(const Script& script);

// Returns a human-readable diff for each command whose output differs, with its line number in
// `path`. Returns "" if there are no differences.
std::string FormatDifferences(const std::string& path, const Script& recorded,
                              const Script& actual);

// Runs the file. Returns OK if the output matches the recorded output, Aborted with the diff if it
// does not, or another error if the file is unreadable or invalid.
absl::Status Check(const std::string& path);

// Runs the file and replaces the recorded output. Returns true if the file changed.
absl::StatusOr<bool> Rewrite(const std::string& path);

// Returns the sorted paths of all scenario files (*.txt) under `dir`.
std::vector<std::string> ListScenarios(const std::string& dir);

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_RUNNER_H_
