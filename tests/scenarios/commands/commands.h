// The commands available in scenario files. See docs/internals/testing.md for usage.
#ifndef SYNOD_TESTS_SCENARIOS_COMMANDS_COMMANDS_H_
#define SYNOD_TESTS_SCENARIOS_COMMANDS_COMMANDS_H_

#include <vector>

#include "absl/strings/string_view.h"
#include "tests/scenarios/cluster/cluster.h"
#include "tests/scenarios/commands/arguments.h"

namespace synod::scenarios {

struct Command {
  absl::string_view usage;  // starts with the command name
  absl::string_view description;
  // Executes the command. Does nothing if the arguments are invalid.
  void (*run)(Cluster& cluster, Arguments& arguments);

  absl::string_view name() const { return usage.substr(0, usage.find(' ')); }
};

// Returns the commands that advance clocks, deliver messages and submit client requests.
std::vector<Command> BasicCommands();
// Returns the commands that change membership or leadership.
std::vector<Command> MembershipCommands();
// Returns the fault injection commands.
std::vector<Command> FaultCommands();
// Returns the commands that print state or control the output.
std::vector<Command> InspectionCommands();

// Returns all commands.
const std::vector<Command>& Commands();

// Returns the command named `name`, or null if there is none.
const Command* FindCommand(absl::string_view name);

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_COMMANDS_COMMANDS_H_
