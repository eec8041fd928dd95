#include "common/config/flags.h"

#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <sstream>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/check.h"
#include "common/base/version.h"
#include "common/config/flag_value.h"

namespace synod {
namespace {

absl::StatusOr<std::string> ReadWholeFile(const std::string& path) {
  std::error_code error;
  if (std::filesystem::is_directory(path, error)) {
    return absl::InvalidArgumentError(
        absl::StrCat("--config-file ", path, ": is a directory; expected a file"));
  }
  std::ifstream file(path, std::ios::binary);
  std::ostringstream text;
  // Check `file` rather than `text`, because copying an empty file sets failbit on `text`.
  if (!file || (text << file.rdbuf(), file.bad())) {
    return absl::InvalidArgumentError(absl::StrCat(
        "--config-file ", path, ": cannot be read; check the path and its permissions"));
  }
  return text.str();
}

// Converts a JSON scalar to its command-line form.
std::optional<std::string> ScalarText(const nlohmann::json& value) {
  if (value.is_string()) return value.get<std::string>();
  if (value.is_boolean() || value.is_number()) return value.dump();
  return std::nullopt;
}

}  // namespace

Flags::Flags(std::string program, std::string environment_prefix, std::string description)
    : program_(std::move(program)),
      environment_prefix_(std::move(environment_prefix) + "_"),
      description_(std::move(description)) {
  Add("config-file", &config_file_, "JSON file that maps flag names to values; comments allowed");
}

void Flags::AddChoice(absl::string_view name, FlagTarget value,
                      std::vector<std::string> allowed_values, absl::string_view help) {
  const bool added =
      flags_.emplace(std::string(name), Flag{value, std::move(allowed_values), std::string(help)})
          .second;
  SYNOD_CHECK(added) << "flag defined twice: " << name;
}

absl::StatusOr<FlagsOutcome> Flags::Parse(int argc, const char* const* argv,
                                          const Values& environment) {
  Values command_line;
  auto outcome = ParseCommandLine(argc, argv, command_line);
  if (!outcome.ok() || *outcome == FlagsOutcome::kExit) return outcome;
  auto environment_values = ParseEnvironment(environment);
  if (!environment_values.ok()) return environment_values.status();

  Values file_values;
  if (const auto path = command_line.find("config-file"); path != command_line.end()) {
    config_file_ = path->second;
  } else if (const auto variable = environment_values->find("config-file");
             variable != environment_values->end()) {
    config_file_ = variable->second;
  }
  if (!config_file_.empty()) {
    auto parsed_file = ReadFile();
    if (!parsed_file.ok()) return parsed_file.status();
    file_values = *std::move(parsed_file);
  }

  for (const Values* source : {&*environment_values, &command_line}) {
    for (const auto& [name, value] : *source) flags_overriding_file_.insert(name);
  }
  // Apply the sources in order of increasing precedence. Overridden values are still validated, so
  // that a flag cannot hide a typo in the file or the environment.
  absl::Status status = SetAll(file_values, [this](const std::string& name) {
    return absl::StrCat("--config-file ", config_file_, ": key \"", name, "\"");
  });
  if (status.ok())
    status =
        SetAll(*environment_values, [this](auto& name) { return EnvironmentVariableName(name); });
  if (status.ok())
    status = SetAll(command_line, [](auto& name) { return absl::StrCat("--", name); });
  if (!status.ok()) return status;
  return outcome;
}

absl::StatusOr<Flags::Values> Flags::ReadFile() const {
  auto text = ReadWholeFile(config_file_);
  if (!text.ok()) return text.status();
  nlohmann::json document;
  std::set<std::string> keys;
  std::string duplicate_key;
  const auto track_keys = [&](int depth, nlohmann::json::parse_event_t event,
                              nlohmann::json& parsed) {
    const bool is_key = depth == 1 && event == nlohmann::json::parse_event_t::key;
    if (is_key && !keys.insert(parsed.get<std::string>()).second)
      duplicate_key = parsed.get<std::string>();
    return true;
  };
  try {
    document = nlohmann::json::parse(*text, track_keys, true, /*ignore_comments=*/true);
  } catch (const nlohmann::json::exception& error) {
    // Strip the library's prefix from "[json.exception.parse_error.101] parse error at line 1 ...".
    const std::pair<absl::string_view, absl::string_view> parts =
        absl::StrSplit(error.what(), absl::MaxSplits("] ", 1));
    return FileError(parts.second);
  }
  if (!document.is_object()) return FileError("is not a JSON object of flag names and values");
  if (!duplicate_key.empty())
    return FileError(absl::StrCat("duplicate key \"", duplicate_key, "\""));
  Values values;
  for (const auto& [key, value] : document.items()) {
    if (flags_.count(key) == 0 || key == "config-file") {
      return FileError(
          absl::StrCat("unknown key \"", key, "\"; allowed: ", FormatAllowedNames("")));
    }
    auto scalar = ScalarText(value);
    if (!scalar) {
      return FileError(absl::StrCat("key \"", key, "\" must be a string, number, or boolean"));
    }
    values[key] = *std::move(scalar);
  }
  return values;
}

// Rejects a flag whose value is missing. The CLI11 parser would otherwise consume the next flag as
// the value.
absl::Status Flags::CheckNoMissingValues(int argc, const char* const* argv) const {
  for (int i = 1; i < argc; ++i) {
    absl::string_view name = argv[i];
    if (!absl::ConsumePrefix(&name, "--")) continue;
    const bool empty_value = absl::ConsumeSuffix(&name, "=");
    const auto flag = flags_.find(std::string(name));
    if (flag == flags_.end()) continue;
    const bool is_switch = std::holds_alternative<bool*>(flag->second.target);
    const bool has_value = i + 1 < argc && !absl::StartsWith(argv[i + 1], "--");
    if (empty_value || (!is_switch && !has_value)) {
      return absl::InvalidArgumentError(
          absl::StrCat("--", name, ": missing value; use --", name, "=VALUE"));
    }
    if (!is_switch) ++i;  // Skip the value.
  }
  return absl::OkStatus();
}

// Stores the unparsed values of the command-line flags in `values`.
absl::StatusOr<FlagsOutcome> Flags::ParseCommandLine(int argc, const char* const* argv,
                                                     Values& values) const {
  if (auto status = CheckNoMissingValues(argc, argv); !status.ok()) return status;
  CLI::App app(description_, program_);
  app.set_version_flag("--version", absl::StrCat(program_, " ", BuildDescription()));
  bool check_config = false;
  app.add_flag("--check-config", check_config, "Validate the configuration and exit");
  std::map<std::string, std::pair<CLI::Option*, std::string>> options;
  for (const auto& [name, flag] : flags_) {
    auto& [option, text] = options[name];
    const bool is_switch = std::holds_alternative<bool*>(flag.target);
    option = is_switch ? app.add_flag("--" + name, text, flag.help)
                       : app.add_option("--" + name, text, flag.help);
    option->multi_option_policy(CLI::MultiOptionPolicy::TakeLast);
    if (is_switch) continue;
    option->default_str(FlagValueText(flag.target));
    if (!flag.allowed_values.empty()) {
      option->type_name(absl::StrCat("{", absl::StrJoin(flag.allowed_values, "|"), "}"));
    }
  }
  app.allow_extras();
  try {
    app.parse(argc, argv);
  } catch (const CLI::Success& success) {
    app.exit(success);
    return FlagsOutcome::kExit;
  } catch (const CLI::ParseError& error) {
    return absl::InvalidArgumentError(error.what());
  }
  if (const auto extras = app.remaining(); !extras.empty()) {
    return absl::InvalidArgumentError(
        absl::StartsWith(extras.front(), "-")
            ? absl::StrCat("unknown flag ", extras.front(), "; allowed: ", FormatAllowedNames("--"))
            : absl::StrCat("unexpected argument \"", extras.front(),
                           "\"; flags have the form --name=value"));
  }
  for (const auto& [name, option] : options) {
    if (option.first->count() > 0) values[name] = option.second;
  }
  return check_config ? FlagsOutcome::kCheckConfig : FlagsOutcome::kRun;
}

absl::StatusOr<Flags::Values> Flags::ParseEnvironment(const Values& environment) const {
  Values flag_names;  // Maps variable names to flag names.
  for (const auto& [name, flag] : flags_) flag_names[EnvironmentVariableName(name)] = name;
  Values values;
  for (auto it = environment.lower_bound(environment_prefix_);
       it != environment.end() && absl::StartsWith(it->first, environment_prefix_); ++it) {
    const auto flag_name = flag_names.find(it->first);
    if (flag_name == flag_names.end()) {
      std::vector<std::string> allowed;
      for (const auto& [variable, name] : flag_names) allowed.push_back(variable);
      return absl::InvalidArgumentError(absl::StrCat("unknown environment variable ", it->first,
                                                     "; allowed: ", absl::StrJoin(allowed, ", ")));
    }
    values[flag_name->second] = it->second;
  }
  return values;
}

template <class DescribeSource>
absl::Status Flags::SetAll(const Values& values, DescribeSource describe_source) {
  for (const auto& [name, value] : values) {
    const Flag& flag = flags_.at(name);
    const absl::Status status = SetFlagValue(value, flag.allowed_values, flag.target);
    if (status.ok()) continue;
    return absl::InvalidArgumentError(
        absl::StrCat(describe_source(name), ": \"", value, "\" ", status.message()));
  }
  return absl::OkStatus();
}

std::string Flags::EnvironmentVariableName(absl::string_view name) const {
  return environment_prefix_ + absl::AsciiStrToUpper(absl::StrReplaceAll(name, {{"-", "_"}}));
}

std::string Flags::FormatAllowedNames(absl::string_view prefix) const {
  std::vector<std::string> flag_names;
  for (const auto& [name, flag] : flags_) flag_names.push_back(absl::StrCat(prefix, name));
  return absl::StrJoin(flag_names, ", ");
}

absl::Status Flags::FileError(absl::string_view problem) const {
  return absl::InvalidArgumentError(absl::StrCat("--config-file ", config_file_, ": ", problem));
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
