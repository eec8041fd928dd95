#include "common/config/flag_help.h"

#include <algorithm>
#include <climits>
#include <set>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"

namespace synod {
namespace {

constexpr size_t kHelpColumns = 80;
constexpr absl::string_view kTextIndent = "      ";

struct WrapStyle {
  absl::string_view first_indent = {};
  absl::string_view indent = {};
  absl::string_view continuation = {};  // Ends every line but the last.
};

// Breaks `text` at spaces. A word that is too long for a line is not broken.
std::string Wrap(absl::string_view text, const WrapStyle& style = {}) {
  std::string wrapped;
  std::string line;
  for (const absl::string_view word : absl::StrSplit(text, ' ', absl::SkipEmpty())) {
    if (line.empty()) {
      line = absl::StrCat(style.first_indent, word);
    } else if (line.size() + 1 + word.size() + style.continuation.size() <= kHelpColumns) {
      absl::StrAppend(&line, " ", word);
    } else {
      absl::StrAppend(&wrapped, line, style.continuation, "\n");
      line = absl::StrCat(style.indent, word);
    }
  }
  return absl::StrCat(wrapped, line, "\n");
}

std::string DescribeDefault(const FlagHelp& flag) {
  if (flag.type.empty()) {
    if (flag.default_value != "true") return "";
    return absl::StrCat("(on by default; disable with --", flag.name, "=false)");
  }
  return flag.default_value.empty() ? "" : absl::StrCat("(default: ", flag.default_value, ")");
}

std::string FormatFlag(const FlagHelp& flag) {
  return absl::StrCat(
      "  --", flag.name, flag.type.empty() ? "" : " ", flag.type, "\n",
      Wrap(absl::StrCat(flag.text, " ", DescribeDefault(flag)), {kTextIndent, kTextIndent}));
}

std::string FormatSyntaxNotes(const ProgramHelp& help) {
  std::string notes = absl::StrCat(
      "Every setting can also come from an environment variable (", help.environment_prefix,
      "_FLAG_NAME for --flag-name) or from a key in the --config-file. Flags override variables, "
      "and variables override the file.");
  const auto uses_type = [&help](absl::string_view type) {
    return std::ranges::any_of(
        help.flags, [type](const FlagHelp& flag) { return absl::StartsWith(flag.type, type); });
  };
  if (uses_type("DURATION")) notes += " A DURATION needs a unit, as in 100ms, 1.5s, 2h or 7d.";
  if (uses_type("MS")) notes += " MS is a number of milliseconds.";
  if (uses_type("SIZE")) notes += " A SIZE is written as 8GiB or 500MB, or as a number of bytes.";
  return Wrap(notes);
}

std::string FormatUsage(const ProgramHelp& help, int max_lines) {
  std::string text = absl::StrCat(Wrap(help.description), "\nUsage: ", help.program, " [FLAGS]\n");
  if (!help.examples.empty()) text += "\nExamples:";
  for (const auto& [purpose, arguments] : help.examples) {
    const std::string longer =
        absl::StrCat(text, "\n", Wrap(purpose, {"  # ", "  # "}),
                     Wrap(absl::StrCat(help.program, " ", arguments), {"  ", "    ", " \\"}));
    if (std::ranges::count(longer, '\n') <= max_lines) text = longer;
  }
  return text;
}

}  // namespace

std::string FormatShortHelp(const ProgramHelp& help) {
  return absl::StrCat(FormatUsage(help, 21), "\nRun '", help.program, " --help' for all flags.\n");
}

std::string FormatHelp(const ProgramHelp& help) {
  std::string text = FormatUsage(help, INT_MAX);
  std::set<std::string> printed_groups;
  for (const FlagHelp& first : help.flags) {
    if (!printed_groups.insert(first.group).second) continue;
    absl::StrAppend(&text, "\n", first.group, ":\n");
    for (const FlagHelp& flag : help.flags) {
      if (flag.group == first.group) text += FormatFlag(flag);
    }
  }
  return absl::StrCat(text, "\n", FormatSyntaxNotes(help));
}

}  // namespace synod
