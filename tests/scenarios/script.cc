#include "tests/scenarios/script.h"

#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"

namespace synod::scenarios {
namespace {

constexpr absl::string_view kPrompt = "> ";

bool IsCommentOrBlank(absl::string_view line) {
  return line.empty() || absl::StartsWith(line, "#");
}

}  // namespace

absl::StatusOr<Script> ParseScript(absl::string_view text) {
  Script script;
  bool in_output = false;
  int line_number = 0;
  std::vector<std::string> lines = absl::StrSplit(absl::StripSuffix(text, "\n"), '\n');
  for (std::string& line : lines) {
    ++line_number;
    if (absl::StartsWith(line, kPrompt)) {
      script.steps.push_back(
          {std::exchange(script.trailing_lines, {}), line_number, line.substr(kPrompt.size()), {}});
      in_output = true;
    } else if (IsCommentOrBlank(line)) {
      script.trailing_lines.push_back(std::move(line));
      in_output = false;
    } else if (in_output) {
      script.steps.back().output.push_back(std::move(line));
    } else {
      return absl::InvalidArgumentError(absl::StrCat(
          line_number, ": '", line,
          "' does not follow a command; start comments with '#' and commands with '> '"));
    }
  }
  return script;
}

std::string FormatScript(const Script& script) {
  std::string text;
  const auto append_line = [&](absl::string_view line) { absl::StrAppend(&text, line, "\n"); };
  for (const Step& step : script.steps) {
    for (const std::string& line : step.preceding_lines) append_line(line);
    append_line(absl::StrCat(kPrompt, step.command));
    for (const std::string& line : step.output) append_line(line);
  }
  for (const std::string& line : script.trailing_lines) append_line(line);
  return text;
}

std::vector<std::string> Diff(const std::vector<std::string>& expected,
                              const std::vector<std::string>& actual) {
  // lcs_length[i][j] is the length of the longest common subsequence of expected[i:] and
  // actual[j:].
  std::vector<std::vector<size_t>> lcs_length(expected.size() + 1,
                                              std::vector<size_t>(actual.size() + 1, 0));
  for (size_t i = expected.size(); i-- > 0;) {
    for (size_t j = actual.size(); j-- > 0;) {
      lcs_length[i][j] = expected[i] == actual[j]
                             ? lcs_length[i + 1][j + 1] + 1
                             : std::max(lcs_length[i + 1][j], lcs_length[i][j + 1]);
    }
  }
  std::vector<std::string> lines;
  size_t i = 0;
  size_t j = 0;
  while (i < expected.size() || j < actual.size()) {
    if (i < expected.size() && j < actual.size() && expected[i] == actual[j]) {
      lines.push_back(absl::StrCat("  ", expected[i++]));
      ++j;
    } else if (j == actual.size() ||
               (i < expected.size() && lcs_length[i + 1][j] >= lcs_length[i][j + 1])) {
      lines.push_back(absl::StrCat("- ", expected[i++]));
    } else {
      lines.push_back(absl::StrCat("+ ", actual[j++]));
    }
  }
  return lines;
}

}  // namespace synod::scenarios
