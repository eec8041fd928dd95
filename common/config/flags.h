// Configuration from the command line, the environment, and a JSON or YAML file. In decreasing
// order of precedence, a value comes from the command line, the environment, the file, or the
// default.
//
//   Flags flags("synod-node", "SYNOD_NODE", "One consensus replica.");
//   flags.BeginGroup("Storage");
//   flags.Add("data-dir=DIR", &options.data_dir, "Path to the data directory");
//   flags.Add("quota-bytes", AsSize{&options.quota_bytes}, "Maximum size of the database");
//   if (auto parsed = flags.Parse(argc, argv, environment); !parsed.ok()) ...
//
// These forms are equivalent: `--data-dir X`, `--data-dir=X`, `-data-dir=X`, SYNOD_NODE_DATA_DIR=X,
// and {"data-dir": "X"} in the --config-file (see config_file.h). Parse() returns InvalidArgument
// for an invalid value, an unknown flag, an unknown key in the file, or an unknown environment
// variable that has the program's prefix. The error names the offending input, suggests a similar
// name, and says what is allowed. The variables that Kubernetes sets for a Service, such as
// SYNOD_NODE_SERVICE_HOST, are ignored. --help, --version, and --check-config are always defined.
//
// Not thread-safe.
#ifndef SYNOD_COMMON_CONFIG_FLAGS_H_
#define SYNOD_COMMON_CONFIG_FLAGS_H_

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/config/flag_help.h"

namespace synod {

// Marks an integer as a number of bytes, which may be written with a unit (see byte_size.h).
struct AsSize {
  int64_t* bytes;
};

// Like AsSize, but the flag also accepts "auto", which is stored as nullopt.
struct AsSizeOrAuto {
  std::optional<int64_t>* bytes;
};

// Pointer to the variable that receives a flag's value.
using FlagTarget =
    std::variant<std::string*, bool*, int*, int64_t*, absl::Duration*, AsSize, AsSizeOrAuto>;

// Parses `text` into `target`. On error, leaves `target` unchanged and returns InvalidArgument with
// a message that describes the expected format. The message does not name the flag. If `allowed` is
// not empty, `text` must be one of its elements.
absl::Status SetFlagValue(absl::string_view text, const std::vector<std::string>& allowed,
                          FlagTarget target);

// Returns the current value, formatted for --help.
std::string FlagValueText(FlagTarget target);

// Collects the errors of a configuration, so that one start reports all of them.
class ConfigErrors {
 public:
  // Returns whether `status` is OK.
  bool Add(const absl::Status& status);
  // Returns OK, or the code of the first error and one line for each error.
  const absl::Status& status() const { return status_; }

 private:
  absl::Status status_;
  int count_ = 0;
};

enum class FlagsOutcome {
  kRun,          // Run the program.
  kCheckConfig,  // Finish validating the configuration, print OK, and exit with status 0.
  kExit,         // Help or version was printed. Exit with status 0.
};

// Describes the configuration of another program (etcd), which Flags accepts in addition to its
// own. None of these names appear in --help.
struct ForeignSyntax {
  // Variables with this prefix rank below the program's own variables. If there is a file, they
  // must agree with it. An empty variable counts as unset, and an unknown variable causes a warning
  // instead of an error, unless it is a misspelling of one of `security_flags`.
  std::string environment_prefix;
  std::vector<std::string> security_flags;
  // Additional flags, whose values are available from Flags::Find(). A switch needs no value on the
  // command line.
  std::set<std::string> switches;
  std::set<std::string> value_flags;
  // Flags whose values are joined with commas if the command line repeats them.
  std::set<std::string> repeatable_flags;
  std::map<std::string, std::string> aliases;    // Maps alternative flag names to flags.
  std::map<std::string, std::string> file_keys;  // Maps keys such as "section.key" to flags.
  // Duration flags for which a bare number in a YAML file means nanoseconds.
  std::set<std::string> nanosecond_flags;
  std::string version_lines = {};  // Follow the first line in the output of --version.
};

// The result of parsing a configuration, in the form that a reload compares (see reload.h). Values
// are normalized, so "1s" equals "1000ms", and a missing key equals its default.
struct ConfigSnapshot {
  struct OverriddenKey {
    bool operator==(const OverriddenKey&) const = default;

    std::string file_value;
    std::string source;  // The flag or the variable whose value is in effect instead.
  };

  std::map<std::string, std::string> values;  // By flag name. Has a foreign flag only if it is set.
  // The keys whose value in the file differs from the value in effect.
  std::map<std::string, OverriddenKey> overridden_keys;
};

class Flags {
 public:
  // Maps names to unparsed values.
  using Values = std::map<std::string, std::string>;

  // The unparsed value of a flag, and a description of its origin for use in messages.
  struct Setting {
    std::string value;
    std::string source;  // For example, "--name" or "SYNOD_NODE_NAME".
  };

  Flags(std::string program, std::string environment_prefix, std::string description,
        ForeignSyntax foreign = {});
  Flags(const Flags&) = delete;

  // Lists the flags that are defined from now on under `title` in --help.
  void BeginGroup(std::string title) { current_group_ = std::move(title); }
  // Adds an example to --help. `arguments` is the command line without the program's name.
  void AddExample(std::string purpose, std::string arguments) {
    help_.examples.push_back({std::move(purpose), std::move(arguments)});
  }

  // Defines a flag. `value` points to a variable that holds the default and receives the parsed
  // value. Durations are written as "1.5s" or "100ms". A bare number means milliseconds, as in
  // etcd. --help shows the type and the default. To show a more specific type, append it to
  // `name`, as in "data-dir=DIR". The types FILE, FILES and DIR reject URLs.
  void Add(absl::string_view name, FlagTarget value, absl::string_view help) {
    AddChoice(name, value, {}, help);
  }
  // Like Add(), but the value must be one of `allowed_values`. A hyphen may replace an underscore.
  void AddChoice(absl::string_view name, FlagTarget value, std::vector<std::string> allowed_values,
                 absl::string_view help);

  // Like Add(), but for JSON text. In the file, the value is written as a map or a list.
  void AddStructured(const std::string& name, std::string* json, absl::string_view help) {
    Add(name + "=JSON", json, help);
    structured_flags_.insert(name);
  }

  // Like Parse(), but the only source is `text`, which has the format of a file. Errors begin with
  // `source`.
  absl::Status ParseText(absl::string_view text, absl::string_view source);

  // Parses all sources. `environment` maps variable names to values. Production code passes
  // ProcessEnvironment(). After an error, the valid settings have been applied, unless the file
  // could not be read.
  absl::StatusOr<FlagsOutcome> Parse(int argc, const char* const* argv, const Values& environment);

  // Returns the setting that took effect in Parse(), or null if no source set the flag.
  const Setting* Find(const std::string& name) const;

  // Returns one line for each questionable setting that Parse() found.
  const std::vector<std::string>& warnings() const { return warnings_; }

  bool Defines(const std::string& name) const { return flags_.contains(name); }

  // Returns the settings that took effect in Parse(), keyed by flag name.
  const std::map<std::string, Setting>& settings() const { return settings_; }

  // Returns the values of all flags at the end of Parse().
  const ConfigSnapshot& snapshot() const { return snapshot_; }

 private:
  struct Flag {
    FlagTarget target;
    std::vector<std::string> allowed_values;
    bool is_path;
  };
  using Settings = std::map<std::string, Setting>;  // Keyed by flag name, never by alias.

  // Returns the flag that `name` or its alias refers to, or an empty string if there is none.
  std::string ResolveName(const std::string& name) const;
  template <class T>
  bool HasType(const std::string& name) const;
  bool IsSwitch(const std::string& name) const;

  FlagsOutcome ParseCommandLine(int argc, const char* const* argv, Settings& settings);
  FlagsOutcome ParseOtherArguments(const std::vector<std::string>& arguments);
  Settings ParseEnvironment(const Values& environment, const std::string& prefix);
  absl::StatusOr<Settings> ParseFile();
  absl::StatusOr<Settings> ParseFileText(absl::string_view text, absl::string_view source);
  void CheckFileOverrides(const Settings& file, const Settings& foreign_variables,
                          const Settings& command_line);
  void Apply(const Settings& settings);
  Values CurrentValues() const;  // See ConfigSnapshot::values.
  // Returns the end of the error message for the unknown flag `name`: a suggestion and the allowed
  // names. `spell` converts a flag name to the form that the source of the setting uses.
  std::string UnknownNameHint(absl::string_view name,
                              absl::FunctionRef<std::string(const std::string&)> spell,
                              std::vector<std::string> extra_names = {});

  ProgramHelp help_;
  std::string current_group_ = "General";
  const ForeignSyntax foreign_;
  std::string config_file_;
  std::map<std::string, Flag> flags_;
  Settings settings_;
  std::set<std::string> structured_flags_;
  ConfigSnapshot snapshot_;
  std::vector<std::string> warnings_;
  ConfigErrors errors_;
  bool has_listed_names_ = false;
};

std::map<std::string, std::string> ProcessEnvironment();

}  // namespace synod

#endif  // SYNOD_COMMON_CONFIG_FLAGS_H_
