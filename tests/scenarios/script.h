// Parsing and formatting of scenario files, which consist of comments, commands and the expected
// output of each command.
//
//   # A comment is any line that starts with '#'.
//   > command and arguments
//   expected output, up to the next blank line, comment or command
#ifndef SYNOD_TESTS_SCENARIOS_SCRIPT_H_
#define SYNOD_TESTS_SCENARIOS_SCRIPT_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::scenarios {

struct Step {
  std::vector<std::string> preceding_lines;  // comments and blank lines above the command, verbatim
  int line = 0;                              // 1-based line number of the command
  std::string command;
  std::vector<std::string> output;
};

struct Script {
  std::vector<Step> steps;
  std::vector<std::string> trailing_lines;  // comments and blank lines at the end of the file
};

// Parses a scenario file. Returns InvalidArgument, with the line number, if an output line has no
// preceding command.
absl::StatusOr<Script> ParseScript(absl::string_view text);

// Serializes `script`. This is the inverse of ParseScript().
std::string FormatScript(const Script& script);

// Returns a line-by-line diff. Lines found only in `expected` are prefixed with "- ", lines found
// only in `actual` with "+ ", and common lines with two spaces.
std::vector<std::string> Diff(const std::vector<std::string>& expected,
                              const std::vector<std::string>& actual);

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_SCRIPT_H_
