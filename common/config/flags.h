// Configuration from the command line, the environment, and a JSON file. In decreasing order of
// precedence, a value comes from the command line, the environment, the file, or the default.
//
//   Flags flags("synod-node", "SYNOD_NODE", "One consensus replica.");
//   flags.Add("name", &options.name, "Human-readable name of this member");
//   if (auto parsed = flags.Parse(argc, argv, environment); !parsed.ok()) ...
//
// These forms are equivalent: `--data-dir X`, `--data-dir=X`, SYNOD_NODE_DATA_DIR=X, and
// {"data-dir": "X"} in the --config-file. The file may contain comments. Parse() returns
// InvalidArgument for an invalid value, an unknown flag, an unknown key in the file, or an unknown
// environment variable that has the program's prefix. The error names the offending input and says
// what is allowed. --help, --version, and --check-config are always defined.
#ifndef SYNOD_COMMON_CONFIG_FLAGS_H_
#define SYNOD_COMMON_CONFIG_FLAGS_H_

#include <map>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/config/flag_value.h"

namespace synod {

enum class FlagsOutcome {
  kRun,          // Run the program.
  kCheckConfig,  // Finish validating the configuration, print OK, and exit with status 0.
  kExit,         // Help or version was printed. Exit with status 0.
};

class Flags {
 public:
  Flags(std::string program, std::string environment_prefix, std::string description);
  Flags(const Flags&) = delete;

  // Defines a flag. `value` points to a variable that holds the default and receives the parsed
  // value. Durations are written as "1.5s" or "100ms". A bare number means milliseconds, as in
  // etcd.
  void Add(absl::string_view name, FlagTarget value, absl::string_view help) {
    AddChoice(name, value, {}, help);
  }
  // Like Add(), but the value must be one of `allowed_values`.
  void AddChoice(absl::string_view name, FlagTarget value, std::vector<std::string> allowed_values,
                 absl::string_view help);

  // Maps names to unparsed values.
  using Values = std::map<std::string, std::string>;

  // Parses all sources. `environment` maps variable names to values. Production code passes
  // ProcessEnvironment().
  absl::StatusOr<FlagsOutcome> Parse(int argc, const char* const* argv, const Values& environment);

  // Rereads the config file and returns its values without applying them.
  absl::StatusOr<Values> ReadFile() const;

  // Returns true if the command line or the environment set this flag, overriding the file.
  bool OverridesFile(const std::string& name) const {
    return flags_overriding_file_.count(name) != 0;
  }

 private:
  struct Flag {
    FlagTarget target;
    std::vector<std::string> allowed_values;
    std::string help;
  };

  absl::Status CheckNoMissingValues(int argc, const char* const* argv) const;
  absl::StatusOr<FlagsOutcome> ParseCommandLine(int argc, const char* const* argv,
                                                Values& values) const;
  absl::StatusOr<Values> ParseEnvironment(const Values& environment) const;
  // Applies `values`. Error messages use `describe_source(name)` to say where a flag's value came
  // from.
  template <class DescribeSource>
  absl::Status SetAll(const Values& values, DescribeSource describe_source);
  std::string EnvironmentVariableName(absl::string_view name) const;
  std::string FormatAllowedNames(absl::string_view prefix) const;
  absl::Status FileError(absl::string_view problem) const;

  const std::string program_;
  const std::string environment_prefix_;
  const std::string description_;
  std::string config_file_;
  std::map<std::string, Flag> flags_;
  std::set<std::string>
      flags_overriding_file_;  // Flags set by the command line or the environment.
};

std::map<std::string, std::string> ProcessEnvironment();

}  // namespace synod

#endif  // SYNOD_COMMON_CONFIG_FLAGS_H_
