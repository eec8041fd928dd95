#include "services/ctl/cli/help.h"

#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "services/ctl/cli/examples.h"
#include "services/ctl/output/text.h"

namespace synod::ctl {
namespace {

constexpr size_t kHelpWidth = 100;
constexpr size_t kHelpTextColumn = 30;

struct CommandGroup {
  const char* heading;
  const char* names;
};
// The top-level commands that are not listed here appear under "Other commands".
constexpr CommandGroup kCommandGroups[] = {
    {"Key-value commands", "get put del txn watch"},
    {"Coordination commands", "lease lock elect"},
    {"Troubleshooting commands", "doctor top endpoint paxos alarm"},
    {"Cluster management commands",
     "member move-leader lb compaction defrag cluster-version downgrade"},
    {"Backup and recovery commands", "snapshot recover migrate"},
    {"Access control commands", "auth user role"},
};

std::string HelpSection(absl::string_view heading, const std::string& body) {
  return body.empty() ? "" : absl::StrCat("\n", heading, ":\n", body);
}

std::string HelpParagraph(absl::string_view text) {
  return absl::StrJoin(WrapWords(text, kHelpWidth), "\n") + "\n";
}

// Formats a term and its text in two columns. A long term gets a line of its own.
std::string HelpEntry(const std::string& term, const std::string& text) {
  const std::string line_break = "\n" + std::string(kHelpTextColumn, ' ');
  std::string entry = "  " + term;
  entry += entry.size() + 2 > kHelpTextColumn ? line_break
                                              : std::string(kHelpTextColumn - entry.size(), ' ');
  std::vector<std::string> paragraphs = absl::StrSplit(text, '\n');
  for (std::string& paragraph : paragraphs) {
    paragraph = absl::StrJoin(WrapWords(paragraph, kHelpWidth - kHelpTextColumn), line_break);
  }
  return entry + absl::StrJoin(paragraphs, line_break) + "\n";
}

// Returns a type such as "FILE", choices such as "l|s", or nothing if the flag takes no value.
std::string FlagValueType(const CLI::Option& flag) {
  if (flag.get_expected_min() == 0) return "";
  // CLI11 appends the descriptions of the validators, as in "TEXT:{l,s}".
  const std::vector<std::string> parts = absl::StrSplit(flag.get_type_name(), ':');
  if (!absl::StartsWith(parts.back(), "{")) return parts.front();
  return absl::StrReplaceAll(parts.back(), {{"{", ""}, {"}", ""}, {",", "|"}});
}

std::string FlagTerm(const CLI::Option& flag) {
  const std::string type = FlagValueType(flag);
  return absl::StrCat(flag.get_snames().empty() ? "" : "-" + flag.get_snames().front() + ",",
                      flag.get_name(), type.empty() ? "" : " ", type);
}

std::string FlagText(const CLI::Option& flag) {
  std::vector<std::string> notes;
  if (flag.get_required()) notes.emplace_back("required");
  for (const CLI::Option* other : flag.get_needs())
    notes.push_back("requires " + other->get_name());
  if (!flag.get_default_str().empty()) notes.push_back("default: " + flag.get_default_str());
  if (!flag.get_envname().empty()) notes.push_back("env: " + flag.get_envname());
  if (notes.empty()) return flag.get_description();
  const std::string suffix = "(" + absl::StrJoin(notes, "; ") + ")";
  const bool fits = kHelpTextColumn + flag.get_description().size() + suffix.size() < kHelpWidth;
  return flag.get_description() + (fits ? " " : "\n") + suffix;
}

std::vector<const CLI::Option*> ArgumentsOf(const CLI::App& command) {
  return command.get_options([](const CLI::Option* option) { return option->get_positional(); });
}

// Returns the flags of `command` and its parents. Global flags are returned only for the root.
std::vector<const CLI::Option*> FlagsOf(const CLI::App& command) {
  std::vector<const CLI::Option*> flags;
  const CLI::App* owner = &command;
  do {
    for (const CLI::Option* flag : owner->get_options()) {
      if (flag->nonpositional() && flag != owner->get_help_ptr()) flags.push_back(flag);
    }
    owner = owner->get_parent();
  } while (owner != nullptr && owner->get_parent() != nullptr);
  return flags;
}

std::string UsageOf(const CLI::App& command) {
  std::string usage = CommandPath(command);
  if (!command.get_subcommands({}).empty()) {
    usage += command.get_require_subcommand_min() > 0 ? " COMMAND" : " [COMMAND]";
  }
  for (const CLI::Option* argument : ArgumentsOf(command)) {
    std::string name = absl::AsciiStrToUpper(argument->get_name());
    if (argument->get_expected_max() > 1) name += "...";
    usage += argument->get_required() ? " " + name : " [" + name + "]";
  }
  for (const CLI::Option* flag : FlagsOf(command)) {
    if (flag->get_required()) usage += " " + FlagTerm(*flag);
  }
  return usage + " [FLAGS]";
}

// A command that only groups subcommands shows the first example of each subcommand.
std::vector<Example> ExamplesOf(const CLI::App& command) {
  std::vector<Example> examples = FindExamples(CommandPath(command));
  if (!examples.empty()) return examples;
  for (const CLI::App* subcommand : command.get_subcommands({})) {
    const std::vector<Example> found = FindExamples(CommandPath(*subcommand));
    if (!found.empty()) examples.push_back(found.front());
  }
  return examples;
}

std::string CommandSections(const CLI::App& parent) {
  const auto entry = [](const CLI::App* command) {
    return HelpEntry(command->get_name(), command->get_description());
  };
  std::vector<const CLI::App*> ungrouped = parent.get_subcommands({});
  std::string sections;
  if (parent.get_parent() == nullptr) {
    for (const CommandGroup& group : kCommandGroups) {
      std::string entries;
      for (const absl::string_view name : absl::StrSplit(group.names, ' ')) {
        const auto command = std::ranges::find(ungrouped, std::string(name), &CLI::App::get_name);
        if (command == ungrouped.end()) continue;
        entries += entry(*command);
        ungrouped.erase(command);
      }
      sections += HelpSection(group.heading, entries);
    }
  }
  std::string entries;
  for (const CLI::App* command : ungrouped) entries += entry(command);
  return sections + HelpSection(sections.empty() ? "Commands" : "Other commands", entries);
}

}  // namespace

std::string CommandPath(const CLI::App& command) {
  if (command.get_parent() == nullptr) return command.get_name();
  return CommandPath(*command.get_parent()) + " " + command.get_name();
}

std::string FormatHelp(const CLI::App& command) {
  const bool is_root = command.get_parent() == nullptr;
  std::vector<std::string> examples;
  for (const Example& example : ExamplesOf(command)) {
    examples.push_back(
        absl::StrCat("  # ", example.description, "\n  ", example.command_line, "\n"));
  }
  std::string arguments;
  for (const CLI::Option* argument : ArgumentsOf(command)) {
    arguments +=
        HelpEntry(absl::AsciiStrToUpper(argument->get_name()), argument->get_description());
  }
  std::string flags;
  for (const CLI::Option* flag : FlagsOf(command))
    flags += HelpEntry(FlagTerm(*flag), FlagText(*flag));

  std::string help = HelpParagraph(command.get_description() + ".");
  if (!command.get_footer().empty()) help += "\n" + HelpParagraph(command.get_footer());
  help += "\nUsage: " + UsageOf(command) + "\n";
  help += CommandSections(command);
  help += HelpSection("Examples", absl::StrJoin(examples, "\n"));
  help += HelpSection("Arguments", arguments);
  help += HelpSection(is_root ? "Global flags" : "Flags", flags);
  help += "\n";
  if (!command.get_subcommands({}).empty()) {
    help += "Run '" + CommandPath(command) + " COMMAND --help' for more about a command.\n";
  }
  if (!is_root)
    help += "Run 'synodctl --help' for global flags, such as --endpoints and -w json.\n";
  return help;
}

Json HelpToJson(const CLI::App& command) {
  Json help = {{"name", CommandPath(command)},
               {"description", command.get_description()},
               {"details", command.get_footer()},
               {"usage", UsageOf(command)},
               {"runnable", command.get_require_subcommand_min() == 0}};
  for (const char* list : {"examples", "arguments", "flags", "commands"})
    help[list] = Json::array();
  for (const Example& example : ExamplesOf(command)) {
    help["examples"].push_back(
        {{"description", example.description}, {"command_line", example.command_line}});
  }
  for (const CLI::Option* argument : ArgumentsOf(command)) {
    help["arguments"].push_back(
        {{"name", argument->get_name()}, {"description", argument->get_description()}});
  }
  for (const CLI::Option* flag : FlagsOf(command)) {
    help["flags"].push_back({{"name", flag->get_name()},
                             {"type", FlagValueType(*flag)},
                             {"description", ToSingleLine(FlagText(*flag))}});
  }
  for (const CLI::App* subcommand : command.get_subcommands({})) {
    help["commands"].push_back(HelpToJson(*subcommand));
  }
  return help;
}

}  // namespace synod::ctl
