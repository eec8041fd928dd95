#include "services/tools/ctl/cli/parse_error.h"

#include <CLI/CLI.hpp>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/suggestion.h"
#include "services/tools/ctl/cli/help.h"

namespace synod::ctl {
namespace {

std::string HelpHint(const CLI::App& command) {
  return absl::StrCat("; see '", CommandPath(command), " --help'");
}

std::vector<std::string> SubcommandNames(const CLI::App& parent) {
  std::vector<std::string> names;
  for (const CLI::App* command : parent.get_subcommands({})) names.push_back(command->get_name());
  return names;
}

std::string AvailableCommandsHint(const CLI::App& parent) {
  const std::vector<std::string> names = SubcommandNames(parent);
  if (names.empty()) return HelpHint(parent);
  return "; available commands: " + absl::StrJoin(names, ", ");
}

std::string DescribeUnknownFlag(const CLI::App& command, const std::string& word) {
  const std::string name = word.substr(0, word.find('='));  // The value may be a password.
  std::vector<std::string> flags;
  for (const CLI::App* owner = &command; owner != nullptr; owner = owner->get_parent()) {
    for (const CLI::Option* flag : owner->get_options()) {
      if (flag->nonpositional()) flags.push_back(flag->get_name());
    }
  }
  const auto suggestion = SuggestName(name, flags);
  if (suggestion == name) {
    return absl::StrCat(name, " must follow the command name", HelpHint(command));
  }
  return absl::StrCat("unknown flag ", name,
                      suggestion ? "; did you mean " + *suggestion + "?" : HelpHint(command));
}

// Rewords the CLI11 messages that are hard to read. Its errors have no structured details.
std::string RewordLibraryError(const CLI::ParseError& error) {
  using Halves = std::pair<absl::string_view, absl::string_view>;
  absl::string_view text = error.what();
  if (absl::ConsumePrefix(&text, "Could not convert: ")) {
    const auto [name, value] = Halves(absl::StrSplit(text, absl::MaxSplits(" = ", 1)));
    return absl::StrCat(name, ": invalid value \"", value, "\"");
  }
  if (error.get_name() == "ArgumentMismatch") {
    return absl::StrCat(text.substr(0, text.find(':')), " requires exactly one value");
  }
  return absl::StrReplaceAll(text, {{" excludes ", " cannot be combined with "},
                                    {": Value ", ": "},
                                    {" not in {", " is not one of {"},
                                    {" not in range ", " is not in the range "}});
}

}  // namespace

const CLI::App& ParsedCommand(const CLI::App& app) {
  return app.get_subcommands().empty() ? app : ParsedCommand(*app.get_subcommands().front());
}

std::string DescribeParseError(const CLI::App& app, const CLI::ParseError& error) {
  const CLI::App& command = ParsedCommand(app);
  std::vector<std::string> unparsed = app.remaining(/*recurse=*/true);
  std::erase(unparsed, "--");
  // An unparsed word takes precedence over `error`, because a typo also causes other errors, such
  // as a missing required flag.
  if (!unparsed.empty()) {
    const std::string& word = unparsed.front();
    if (word.size() > 1 && absl::StartsWith(word, "-")) return DescribeUnknownFlag(command, word);
    if (!SubcommandNames(command).empty()) return DescribeUnknownCommand(command, word);
    return absl::StrCat("unexpected argument \"", word, "\"", HelpHint(command));
  }
  if (error.get_name() == "RequiredError" && command.get_require_subcommand_min() > 0) {
    return command.get_name() + " requires a subcommand" + AvailableCommandsHint(command);
  }
  return RewordLibraryError(error) + HelpHint(command);
}

std::string DescribeUnknownCommand(const CLI::App& parent, const std::string& word) {
  // The user may have omitted a level, as in "drain", or spelled out a name, as in "delete".
  std::vector<std::string> suggestions;
  for (const CLI::App* group : parent.get_subcommands({})) {
    if (absl::StartsWith(word, group->get_name())) suggestions.push_back(group->get_name());
    for (const std::string& name : SubcommandNames(*group)) {
      if (name == word) suggestions.push_back(group->get_name() + " " + name);
    }
  }
  if (const auto name = SuggestName(word, SubcommandNames(parent)); name && suggestions.empty()) {
    suggestions.push_back(*name);
  }
  return absl::StrCat("unknown command \"", word, "\" for ", parent.get_name(),
                      suggestions.empty()
                          ? AvailableCommandsHint(parent)
                          : "; did you mean \"" + absl::StrJoin(suggestions, "\" or \"") + "\"?");
}

}  // namespace synod::ctl
