// Command line, environment and JSON file as one: flag over environment over file over default.
//
//   Flags flags("synod-node", "SYNOD_NODE", "One consensus replica.");
//   flags.Add("name", &options.name, "Human-readable name of this member");
//   if (auto parsed = flags.Parse(argc, argv, environment); !parsed.ok()) ...
//
// `--data-dir X`, `--data-dir=X`, SYNOD_NODE_DATA_DIR=X and {"data-dir": "X"} (comments allowed) in
// the file of --config-file mean the same. An unknown flag, environment variable with the prefix,
// or key, and a value that does not parse, is an InvalidArgument that names it and lists what is
// allowed. --help, --version and --check-config are always there.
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
  kRun,          // go on
  kCheckConfig,  // validate further what the program can, print OK, exit 0
  kExit,         // help or version was printed: exit 0
};

class Flags {
 public:
  Flags(std::string program, std::string environment_prefix, std::string description);
  Flags(const Flags&) = delete;

  // The pointed-to value holds the default and receives the result. A duration is written "1.5s" or
  // "100ms"; a bare number is milliseconds, as in etcd.
  void Add(absl::string_view name, FlagTarget value, absl::string_view help) {
    AddChoice(name, value, {}, help);
  }
  // One of `allowed`.
  void AddChoice(absl::string_view name, FlagTarget value, std::vector<std::string> allowed,
                 absl::string_view help);

  // By name, as text.
  using Values = std::map<std::string, std::string>;

  // `environment` maps names to values (ProcessEnvironment() for the real one).
  absl::StatusOr<FlagsOutcome> Parse(int argc, const char* const* argv, const Values& environment);

  // Reads the file again: returns its values and changes nothing.
  absl::StatusOr<Values> ReadFile() const;

  // True when the command line or the environment gave this flag: the file's value does not count.
  bool OverridesFile(const std::string& name) const { return overriding_.count(name) != 0; }

 private:
  struct Flag {
    FlagTarget target;
    std::vector<std::string> allowed;
    std::string help;
  };

  absl::Status CheckValues(int argc, const char* const* argv) const;
  absl::StatusOr<FlagsOutcome> ParseCommandLine(int argc, const char* const* argv,
                                                Values& values) const;
  absl::StatusOr<Values> ParseEnvironment(const Values& environment) const;
  // `where` names a value's source by the flag's name, for people.
  template <class DescribeSource>
  absl::Status SetAll(const Values& values, DescribeSource describe_source);
  std::string VariableName(absl::string_view name) const;
  std::string AllowedNames(absl::string_view prefix) const;
  absl::Status FileError(absl::string_view problem) const;

  const std::string program_;
  const std::string prefix_;  // of environment variables
  const std::string description_;
  std::string config_file_;
  std::map<std::string, Flag> flags_;
  std::set<std::string> overriding_;  // given by the command line or the environment
};

std::map<std::string, std::string> ProcessEnvironment();

}  // namespace synod

#endif  // SYNOD_COMMON_CONFIG_FLAGS_H_
