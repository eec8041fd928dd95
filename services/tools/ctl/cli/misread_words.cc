#include "services/tools/ctl/cli/misread_words.h"

#include <CLI/CLI.hpp>
#include <array>
#include <string>

#include "absl/algorithm/container.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"

namespace synod::ctl {
namespace {

// Omits the value, which may be a password.
std::string NameInWord(const std::string& word) {
  return word.substr(0, word.find('='));
}

// Returns the flag of `command` or of its parents that `word` names, or null.
const CLI::Option* FindFlagOfWord(const CLI::App& command, const std::string& word) {
  if (!word.starts_with('-')) return nullptr;
  for (const CLI::App* owner = &command; owner != nullptr; owner = owner->get_parent()) {
    if (const CLI::Option* flag = owner->get_option_no_throw(NameInWord(word))) return flag;
  }
  return nullptr;
}

}  // namespace

bool StartsWithTypographicDash(absl::string_view word) {
  // The hyphens and dashes of Unicode, and the minus sign.
  constexpr std::array<absl::string_view, 7> kDashes = {"\u2010", "\u2011", "\u2012", "\u2013",
                                                        "\u2014", "\u2015", "\u2212"};
  if (absl::StartsWith(word, "-")) word.remove_prefix(1);
  return absl::c_any_of(kDashes,
                        [&](absl::string_view dash) { return absl::StartsWith(word, dash); });
}

absl::Status CheckForMisreadWords(const CLI::App& app, absl::Span<const char* const> words) {
  const CLI::App* command = &app;
  for (size_t i = 0; i < words.size() && words[i] != absl::string_view("--"); ++i) {
    const std::string word = words[i];
    const std::string name = NameInWord(word);
    if (StartsWithTypographicDash(word)) {
      return absl::InvalidArgumentError(absl::StrCat(
          "\"", name,
          "\" starts with a typographic dash; type -- for a flag, or put the word after \" -- \""));
    }

    const CLI::Option* const flag = FindFlagOfWord(*command, word);
    if (flag == nullptr) {
      for (const CLI::App* subcommand : command->get_subcommands({})) {
        if (subcommand->get_name() == word) command = subcommand;
      }
      continue;
    }

    // Without a value, CLI11 sets a switch to true, and gives any other flag the next word. For a
    // switch, it also treats "{}" as no value.
    const bool is_switch = flag->get_expected_min() == 0;
    bool is_missing = word == name + "=" || (is_switch && word == name + "={}");
    if (!is_switch && word == name && ++i < words.size())
      is_missing = FindFlagOfWord(*command, words[i]) != nullptr;
    if (is_missing) {
      return absl::InvalidArgumentError(absl::StrCat(name, ": missing value; use ", name,
                                                     is_switch ? "=true" : "=VALUE",
                                                     ", or omit the flag"));
    }
  }
  return absl::OkStatus();
}

}  // namespace synod::ctl
