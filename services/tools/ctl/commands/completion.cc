// The completion command, which prints scripts for bash, zsh and fish. The scripts get their
// completions from `synodctl __complete`, so they stay up to date when commands or flags change.
#include <CLI/CLI.hpp>
#include <iostream>
#include <map>
#include <string>
#include <utility>

#include "absl/algorithm/container.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "services/tools/ctl/commands/commands.h"

namespace synod::ctl {
namespace {

constexpr char kBashScript[] = R"sh(_synodctl() {
  mapfile -t COMPREPLY < <("${1/#\~/$HOME}" __complete "${COMP_WORDS[@]:1:COMP_CWORD}" | cut -f 1)
}
complete -o default -F _synodctl synodctl
)sh";

constexpr char kZshScript[] = R"sh(#compdef synodctl
_synodctl() {
  local -a choices=(${(f)"$(${~words[1]} __complete "${(@)words[2,CURRENT]}" | tr '\t' :)"})
  _describe synodctl choices || _files
}
if [[ $funcstack[1] == _synodctl ]]; then _synodctl; else compdef _synodctl synodctl; fi
)sh";

constexpr char kFishScript[] = R"sh(function __synodctl
    set -l words (commandline -opc)
    set -l partial (commandline -ct)
    $words[1] __complete $words[2..] "$partial"
end
complete -c synodctl -n 'count (__synodctl) > /dev/null' -f -a '(__synodctl)'
)sh";

}  // namespace

void AddCompletionCommand(CLI::App& app, Action& action) {
  auto* completion = app.add_subcommand("completion", "Generates a shell completion script")
                         ->require_subcommand(1);
  const auto add_shell = [&](const std::string& shell, const char* script) {
    completion->add_subcommand(shell, "Prints the completion script for " + shell)
        ->callback([&action, script] {
          // The output format is ignored, so that SYNODCTL_WRITE_OUT cannot break a shell's
          // startup.
          action = [script](const Session&) {
            std::cout << script;
            return kOk;
          };
        });
  };
  add_shell("bash", kBashScript);
  add_shell("zsh", kZshScript);
  add_shell("fish", kFishScript);
}

const CLI::App* FindCommand(const CLI::App& app, absl::Span<const char* const> words) {
  const CLI::App* current = &app;
  bool expects_value = false;
  for (const std::string word : words) {
    const CLI::Option* flag = app.get_option_no_throw(word);
    const bool is_value = expects_value;
    // bash splits --flag=value into three words.
    expects_value = word == "=" || (flag != nullptr && flag->get_expected() > 0);
    if (is_value || word == "help") continue;
    for (const CLI::App* command : current->get_subcommands({})) {
      if (command->get_name() == word) current = command;
    }
  }
  return expects_value ? nullptr : current;
}

void PrintCompletions(const CLI::App& app, absl::Span<const char* const> words) {
  const absl::string_view prefix = words.back();
  const auto print_match = [prefix](const std::string& word, const std::string& description) {
    if (!absl::StartsWith(word, prefix)) return;
    std::cout << word << "\t" << description.substr(0, description.find('\n')) << "\n";
  };
  words.remove_suffix(1);
  const CLI::App* current = FindCommand(app, words);
  if (current == nullptr || absl::c_linear_search(words, absl::string_view("--"))) return;
  if (current->get_name() == "policy") {
    for (const char* policy :
         {"performance", "round_robin", "random", "weighted", "least_request", "ring_hash"})
      print_match(policy, "Balancing policy");
  }
  for (const CLI::App* command : current->get_subcommands({})) {
    print_match(command->get_name(), command->get_description());
  }
  if (!absl::StartsWith(prefix, "-")) return;
  std::map<std::string, std::string> flags;
  for (; current != nullptr; current = current->get_parent()) {
    for (const CLI::Option* flag : current->get_options()) {
      if (!flag->get_lnames().empty()) flags[flag->get_lnames().front()] = flag->get_description();
    }
  }
  for (const auto& [name, description] : flags) print_match(absl::StrCat("--", name), description);
}

}  // namespace synod::ctl
