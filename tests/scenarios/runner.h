// Runs scenario files and compares the actual output with the recorded output.
#ifndef SYNOD_TESTS_SCENARIOS_RUNNER_H_
#define SYNOD_TESTS_SCENARIOS_RUNNER_H_

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "tests/scenarios/script.h"

namespace synod::scenarios {

// Runs `script` and returns a copy in which the recorded output is replaced by the actual output.
// Returns InvalidArgument ("LINE: reason") if a command is unknown, has invalid arguments or fails.
absl::StatusOr<Script> Run(const Script& script);

// Returns a human-readable diff for each command whose actual output differs from the recorded
// output. Each diff starts with `path` and the line number of the command. Returns "" if there are
// no differences.
std::string FormatDifferences(const std::string& path, const Script& recorded,
                              const Script& actual);

// Runs the scenario file at `path`. Returns OK if the actual output matches the recorded output. If
// they differ, returns Aborted with the diff. Any other error means that the file is unreadable or
// invalid.
absl::Status Check(const std::string& path);

// Runs the scenario file at `path` and overwrites its recorded output with the actual output.
// Returns true if the file changed.
absl::StatusOr<bool> Rewrite(const std::string& path);

// Returns the sorted paths of all scenario files (*.txt) under `dir`.
std::vector<std::string> ListScenarios(const std::string& dir);

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_RUNNER_H_
