#include "common/config/flags.h"

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <limits>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/byte_size.h"
#include "common/base/check.h"
#include "common/base/escaping.h"
#include "common/base/local_path.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/base/suggestion.h"
#include "common/base/version.h"
#include "common/config/config_file.h"
#include "common/config/service_variables.h"
#include "common/config/user_file.h"

namespace synod {
namespace {

absl::Status Parse(absl::string_view text, std::string* value) {
  value->assign(text.data(), text.size());
  return absl::OkStatus();
}

absl::Status Parse(absl::string_view text, bool* value) {
  ASSIGN_OR_RETURN(*value, ParseBool(text));
  return absl::OkStatus();
}

template <class Integer>
absl::Status Parse(absl::string_view text, Integer* value) {
  using Limits = std::numeric_limits<Integer>;
  ASSIGN_OR_RETURN(const int64_t number, ParseInteger(text, Limits::min(), Limits::max()));
  *value = static_cast<Integer>(number);
  return absl::OkStatus();
}

absl::Status Parse(absl::string_view text, absl::Duration* value) {
  ASSIGN_OR_RETURN(*value, ParseDuration(text));
  return absl::OkStatus();
}

absl::Status Parse(absl::string_view text, AsSize size) {
  ASSIGN_OR_RETURN(*size.bytes, ParseSize(text));
  return absl::OkStatus();
}

absl::Status Parse(absl::string_view text, AsSizeOrAuto size) {
  std::optional<int64_t> bytes;
  if (absl::StripAsciiWhitespace(text) != "auto")
    RETURN_IF_ERROR(Parse(text, AsSize{&bytes.emplace()}));
  *size.bytes = bytes;
  return absl::OkStatus();
}

template <class T>
std::string FormatValue(const T* value) {
  return absl::StrCat(*value);
}
std::string FormatValue(const bool* value) {
  return *value ? "true" : "false";
}
std::string FormatValue(const absl::Duration* value) {
  return absl::FormatDuration(*value);
}
// Uses a unit only if the result is exact.
std::string FormatValue(AsSize size) {
  if (*size.bytes < 1024) return FormatValue(size.bytes);
  const auto bytes = static_cast<uint64_t>(*size.bytes);
  std::string text = FormatByteSize(bytes);
  std::erase(text, ' ');
  return ParseByteSize(text).value_or(0) == bytes ? text : FormatValue(size.bytes);
}
std::string FormatValue(AsSizeOrAuto size) {
  return size.bytes->has_value() ? FormatValue(AsSize{&**size.bytes}) : "auto";
}

// The flags that select an action instead of a setting. They exist only on the command line.
constexpr std::pair<const char*, const char*> kActionFlags[] = {
    {"check-config", "Validate the configuration and exit"},
    {"version", "Print the version and exit"},
    {"help", "Print this help and exit; -h prints a summary"},
};

// Returns the name in "--name", "-name" or "--name=value", or an empty string for other arguments.
std::string FlagNameOf(absl::string_view argument) {
  if (!absl::ConsumePrefix(&argument, "-")) return "";
  absl::ConsumePrefix(&argument, "-");
  return std::string(argument.substr(0, argument.find('=')));
}

std::string VariableNameOf(absl::string_view prefix, absl::string_view flag) {
  return absl::StrCat(prefix, "_", absl::AsciiStrToUpper(absl::StrReplaceAll(flag, {{"-", "_"}})));
}

// Adds a setting, unless the same source has given the flag another value under another name.
absl::Status AddSetting(const std::string& name, const Flags::Setting& setting,
                        std::map<std::string, Flags::Setting>& settings) {
  const Flags::Setting& existing = settings.emplace(name, setting).first->second;
  if (existing.value == setting.value) return absl::OkStatus();
  return absl::InvalidArgumentError(
      absl::StrCat(setting.source, ": conflicts with ", existing.source, "; set only one of them"));
}

absl::Status FileError(absl::string_view source, absl::string_view problem) {
  return absl::InvalidArgumentError(absl::StrCat(source, ": ", problem));
}

// Prefixes an error from SetFlagValue() with the source and the value of `setting`.
absl::Status WithSource(const Flags::Setting& setting, const absl::Status& status) {
  if (status.ok()) return status;
  return absl::InvalidArgumentError(
      absl::StrCat(setting.source, ": ", QuoteValue(setting.value), " ", status.message()));
}

// Appends `unit` to a bare number.
std::string WithDefaultUnit(const std::string& text, absl::string_view unit) {
  const absl::StatusOr<int64_t> number = ParseInteger(text);
  return number.ok() ? absl::StrCat(*number, unit) : text;
}

// Returns the name of the type for --help, such as "DURATION", or an empty string for a switch.
std::string FlagTypeName(FlagTarget target) {
  constexpr const char* kNames[] = {"STRING", "", "INT", "INT", "DURATION", "SIZE", "SIZE|auto"};
  static_assert(std::size(kNames) == std::variant_size_v<FlagTarget>);
  return kNames[target.index()];
}

}  // namespace

absl::Status SetFlagValue(absl::string_view text, const std::vector<std::string>& allowed,
                          FlagTarget target) {
  if (!allowed.empty()) text = absl::StripAsciiWhitespace(text);
  const std::string with_underscores = absl::StrReplaceAll(text, {{"-", "_"}});
  if (std::ranges::count(allowed, with_underscores) > 0) text = with_underscores;
  if (!allowed.empty() && std::find(allowed.begin(), allowed.end(), text) == allowed.end()) {
    return absl::InvalidArgumentError(
        absl::StrCat("is not one of: ", absl::StrJoin(allowed, ", ")));
  }
  return std::visit([text](auto value) { return Parse(text, value); }, target);
}

std::string FlagValueText(FlagTarget target) {
  return std::visit([](auto value) { return FormatValue(value); }, target);
}

bool ConfigErrors::Add(const absl::Status& status) {
  constexpr int kMaxErrors = 50;
  if (status.ok() || ++count_ > kMaxErrors) return status.ok();
  status_ = status_.ok() ? status
                         : absl::Status(status_.code(),
                                        absl::StrCat(status_.message(), "\n", status.message()));
  return false;
}

Flags::Flags(std::string program, std::string environment_prefix, std::string description,
             ForeignSyntax foreign)
    : help_{std::move(program), std::move(environment_prefix), std::move(description)},
      foreign_(std::move(foreign)) {
  Add("config-file=FILE", &config_file_,
      "JSON or YAML file that maps flag names to values; comments allowed");
  for (const auto& [name, text] : kActionFlags) {
    help_.flags.push_back({current_group_, name, /*type=*/"", /*default_value=*/"", text});
  }
}

void Flags::AddChoice(absl::string_view name, FlagTarget value,
                      std::vector<std::string> allowed_values, absl::string_view help) {
  auto [flag, type] =
      std::pair<std::string, std::string>(absl::StrSplit(name, absl::MaxSplits('=', 1)));
  SYNOD_CHECK(ResolveName(flag).empty()) << "flag defined twice: " << flag;
  if (type.empty()) {
    type = allowed_values.empty() ? FlagTypeName(value) : absl::StrJoin(allowed_values, "|");
  }
  help_.flags.push_back({current_group_, flag, type, FlagValueText(value), std::string(help)});
  flags_.emplace(flag, Flag{value, std::move(allowed_values),
                            type == "FILE" || type == "FILES" || type == "DIR"});
}

absl::StatusOr<FlagsOutcome> Flags::Parse(int argc, const char* const* argv,
                                          const Values& environment) {
  errors_ = {};
  has_listed_names_ = false;
  Settings command_line;
  const FlagsOutcome outcome = ParseCommandLine(argc, argv, command_line);
  if (outcome == FlagsOutcome::kExit) return outcome;
  const Settings variables = ParseEnvironment(environment, help_.environment_prefix);
  const Settings foreign_variables = ParseEnvironment(environment, foreign_.environment_prefix);

  const Settings* const overrides[] = {&foreign_variables, &variables, &command_line};
  for (const Settings* source : overrides) {
    if (source->contains("config-file")) config_file_ = source->at("config-file").value;
  }
  ASSIGN_OR_RETURN(const Settings file, config_file_.empty() ? Settings() : ParseFile());

  // Apply the sources in order of increasing precedence. Overridden values are still validated, so
  // that a flag cannot hide a typo in the file or the environment.
  Apply(file);
  const Values file_values = CurrentValues();
  for (const Settings* source : overrides) Apply(*source);
  snapshot_ = {.values = CurrentValues(), .overridden_keys = {}};
  for (const auto& [name, setting] : file) {
    if (file_values.at(name) != snapshot_.values.at(name))
      snapshot_.overridden_keys[name] = {file_values.at(name), Find(name)->source};
  }
  if (!config_file_.empty() && !foreign_.environment_prefix.empty()) {
    CheckFileOverrides(file, foreign_variables, command_line);
  }
  RETURN_IF_ERROR(errors_.status());
  return outcome;
}

// etcd ignores its variables and flags if it has a file, so stale ones may have gone unnoticed.
// Neither ignoring nor applying a variable such as ETCD_FORCE_NEW_CLUSTER would be safe.
void Flags::CheckFileOverrides(const Settings& file, const Settings& foreign_variables,
                               const Settings& command_line) {
  for (const auto& [name, variable] : foreign_variables) {
    if (name == "config-file" || Find(name)->source != variable.source) continue;
    const auto entry = file.find(name);
    if (entry != file.end() && entry->second.value == variable.value) continue;
    errors_.Add(absl::InvalidArgumentError(
        absl::StrCat(variable.source, " is ambiguous, because etcd ignores it when --config-file ",
                     "is set; unset the variable, or move its value to ", config_file_)));
  }
  for (const auto& [name, flag] : command_line) {
    const auto entry = file.find(name);
    if (entry == file.end() || entry->second.value == flag.value) continue;
    warnings_.push_back(absl::StrCat(flag.source, " overrides ", entry->second.source));
  }
}

const Flags::Setting* Flags::Find(const std::string& name) const {
  const auto setting = settings_.find(name);
  return setting == settings_.end() ? nullptr : &setting->second;
}

absl::Status Flags::ParseText(absl::string_view text, absl::string_view source) {
  ASSIGN_OR_RETURN(const Settings settings, ParseFileText(text, source));
  Apply(settings);
  return errors_.status();
}

std::string Flags::ResolveName(const std::string& name) const {
  const auto alias = foreign_.aliases.find(name);
  if (alias != foreign_.aliases.end()) return alias->second;
  const bool is_defined = flags_.contains(name) || foreign_.switches.contains(name) ||
                          foreign_.value_flags.contains(name);
  return is_defined ? name : "";
}

template <class T>
bool Flags::HasType(const std::string& name) const {
  const auto flag = flags_.find(name);
  return flag != flags_.end() && std::holds_alternative<T*>(flag->second.target);
}

bool Flags::IsSwitch(const std::string& name) const {
  return HasType<bool>(name) || foreign_.switches.contains(name);
}

// Follows the syntax of Go's flag package, except that a flag is never taken as the value of the
// preceding flag.
FlagsOutcome Flags::ParseCommandLine(int argc, const char* const* argv, Settings& settings) {
  const auto is_flag = [this](absl::string_view argument) {
    return absl::StartsWith(argument, "--") || !ResolveName(FlagNameOf(argument)).empty();
  };
  std::vector<std::string> other_arguments;
  for (int i = 1; i < argc; ++i) {
    const absl::string_view argument = argv[i];
    const std::string spelling = FlagNameOf(argument);
    const std::string name = ResolveName(spelling);
    if (name.empty()) {
      other_arguments.emplace_back(argument);
      continue;
    }
    Setting setting{.value = "true", .source = "--" + spelling};
    bool is_missing = false;
    if (const size_t equals = argument.find('='); equals != absl::string_view::npos) {
      setting.value = std::string(argument.substr(equals + 1));
      // Templates often render an unused flag as "--flag=". That is harmless only if the default is
      // empty too.
      const auto flag = flags_.find(name);
      is_missing = setting.value.empty() && flag != flags_.end() &&
                   !FlagValueText(flag->second.target).empty();
    } else if (!IsSwitch(name)) {
      is_missing = i + 1 == argc || is_flag(argv[i + 1]);
      if (!is_missing) setting.value = argv[++i];
    }
    if (is_missing) {
      errors_.Add(absl::InvalidArgumentError(
          absl::StrCat(setting.source, ": missing value; use ", setting.source, "=VALUE")));
      continue;
    }
    if (settings.contains(name) && foreign_.repeatable_flags.contains(name)) {
      setting.value = absl::StrCat(settings[name].value, ",", setting.value);
    }
    settings[name] = std::move(setting);
  }
  return ParseOtherArguments(other_arguments);
}

// Handles --help, --version and --check-config, and rejects everything else.
FlagsOutcome Flags::ParseOtherArguments(const std::vector<std::string>& arguments) {
  bool help = false;
  bool short_help = false;
  bool version = false;
  bool check_config = false;
  const std::map<std::string, bool*> actions = {
      {"h", &short_help}, {"help", &help}, {"version", &version}, {"check-config", &check_config}};
  for (const std::string& argument : arguments) {
    const std::string name = FlagNameOf(argument);
    if (const auto action = actions.find(name); action != actions.end()) {
      const size_t equals = argument.find('=');
      const std::string value = equals == std::string::npos ? "true" : argument.substr(equals + 1);
      errors_.Add(WithSource({value, "--" + name}, SetFlagValue(value, {}, action->second)));
    } else if (name.empty()) {
      if (has_listed_names_) continue;  // It may be the value of an unknown flag.
      errors_.Add(absl::InvalidArgumentError(absl::StrCat(
          "unexpected argument ", QuoteValue(argument), "; flags have the form --name=value")));
    } else {
      // The value is left out because it may be a secret.
      const auto spell = [](const std::string& flag) { return "--" + flag; };
      errors_.Add(absl::InvalidArgumentError(
          absl::StrCat("unknown flag --", absl::CHexEscape(name),
                       UnknownNameHint(name, spell, {"check-config", "help", "version"}))));
    }
  }
  if (help || short_help || version) {
    const std::string text = help         ? FormatHelp(help_)
                             : short_help ? FormatShortHelp(help_)
                                          : absl::StrCat(help_.program, " ", BuildDescription(),
                                                         "\n", foreign_.version_lines);
    std::fputs(text.c_str(), stdout);
    return FlagsOutcome::kExit;
  }
  return check_config ? FlagsOutcome::kCheckConfig : FlagsOutcome::kRun;
}

Flags::Settings Flags::ParseEnvironment(const Values& environment, const std::string& prefix) {
  Settings settings;
  if (prefix.empty()) return settings;
  const bool is_foreign = prefix == foreign_.environment_prefix;
  for (const auto& [variable, value] : environment) {
    absl::string_view suffix = variable;
    if (!absl::ConsumePrefix(&suffix, prefix + "_") || (is_foreign && value.empty())) continue;
    const std::string spelling = absl::AsciiStrToLower(absl::StrReplaceAll(suffix, {{"_", "-"}}));
    const std::string name = ResolveName(spelling);
    if (!name.empty() && variable == VariableNameOf(prefix, spelling)) {
      errors_.Add(AddSetting(name, {value, variable}, settings));
    } else if (IsKubernetesServiceVariable(variable, value)) {
      continue;
    } else if (is_foreign && !IsTypoOfAny(spelling, foreign_.security_flags)) {
      // The value is left out because it may be a secret.
      warnings_.push_back(
          absl::StrCat("ignoring unknown environment variable ", EscapeForDisplay(variable)));
    } else {
      const auto spell = [&prefix](const std::string& flag) {
        return VariableNameOf(prefix, flag);
      };
      errors_.Add(absl::InvalidArgumentError(absl::StrCat("unknown environment variable ",
                                                          EscapeForDisplay(variable),
                                                          UnknownNameHint(spelling, spell))));
    }
  }
  return settings;
}

absl::StatusOr<Flags::Settings> Flags::ParseFile() {
  const std::string source = "--config-file " + QuoteForShell(config_file_);
  const auto text = ReadUserFile(config_file_);
  if (!text.ok()) return FileError(source, text.status().message());
  return ParseFileText(*text, source);
}

absl::StatusOr<Flags::Settings> Flags::ParseFileText(absl::string_view text,
                                                     absl::string_view source) {
  const auto file = ParseConfigFile(text, structured_flags_);
  if (!file.ok()) return FileError(source, file.status().message());
  Settings settings;
  for (const ConfigFile::Entry& entry : file->entries) {
    const std::string key = "key " + QuoteValue(entry.key);
    const auto file_key = foreign_.file_keys.find(entry.key);
    const std::string name =
        ResolveName(file_key == foreign_.file_keys.end() ? entry.key : file_key->second);
    if (name.empty() || name == "config-file") {
      errors_.Add(FileError(
          source,
          absl::StrCat("unknown ", key,
                       UnknownNameHint(entry.key, [](const std::string& flag) { return flag; }))));
      continue;
    }
    if (entry.is_list && flags_.contains(name) && !HasType<std::string>(name)) {
      errors_.Add(FileError(source, absl::StrCat(key, " must not be a list")));
      continue;
    }
    Setting setting{entry.value, absl::StrCat(source, ": ", key)};
    if (file->is_yaml && foreign_.nanosecond_flags.contains(name)) {
      setting.value = WithDefaultUnit(setting.value, "ns");
    }
    errors_.Add(AddSetting(name, setting, settings));
  }
  return settings;
}

void Flags::Apply(const Settings& settings) {
  for (const auto& [name, setting] : settings) {
    settings_[name] = setting;
    const auto flag = flags_.find(name);
    if (flag == flags_.end()) continue;  // A foreign flag.
    const bool is_in_milliseconds =
        std::ranges::find(help_.flags, name, &FlagHelp::name)->type == "MS|DURATION";
    absl::Status status =
        SetFlagValue(is_in_milliseconds ? WithDefaultUnit(setting.value, "ms") : setting.value,
                     flag->second.allowed_values, flag->second.target);
    if (flag->second.is_path) {
      for (const std::string& path : SplitList(setting.value)) status.Update(CheckLocalPath(path));
    }
    errors_.Add(WithSource(setting, status));
  }
}

Flags::Values Flags::CurrentValues() const {
  Values values;
  for (const auto& [name, setting] : settings_) values[name] = setting.value;
  for (const auto& [name, flag] : flags_) values[name] = FlagValueText(flag.target);
  return values;
}

std::string Flags::UnknownNameHint(absl::string_view name,
                                   absl::FunctionRef<std::string(const std::string&)> spell,
                                   std::vector<std::string> extra_names) {
  std::vector<std::string> names = std::move(extra_names);
  for (const auto& entry : flags_) names.push_back(entry.first);
  if (spell("config-file") == "config-file") std::erase(names, "config-file");  // Not a key.
  std::ranges::sort(names);
  const std::optional<std::string> similar = SuggestName(name, names);
  // The name itself is a match if it is valid only in another source, such as "config-file".
  const bool suggest = similar && spell(*similar) != name;
  for (std::string& allowed : names) allowed = spell(allowed);
  return absl::StrCat(
      suggest ? absl::StrCat(" (did you mean ", spell(*similar), "?)") : "",
      std::exchange(has_listed_names_, true) ? "" : "; allowed: " + absl::StrJoin(names, ", "));
}

std::map<std::string, std::string> ProcessEnvironment() {
  std::map<std::string, std::string> environment_values;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string text = *entry;
    if (const size_t equals = text.find('='); equals != std::string::npos) {
      environment_values.emplace(text.substr(0, equals), text.substr(equals + 1));
    }
  }
  return environment_values;
}

}  // namespace synod
