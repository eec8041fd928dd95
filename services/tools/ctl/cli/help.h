// Formats the help of a command. deploy/manual/generate.sh converts the text into the man page.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLI_HELP_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLI_HELP_H_

#include <string>

#include "services/tools/ctl/output/json.h"

namespace CLI {
class App;
}

namespace synod::ctl {

// Returns the words that invoke `command`, such as "synodctl member add".
std::string CommandPath(const CLI::App& command);

// Returns the description, usage, subcommands, examples, arguments and flags of `command`.
std::string FormatHelp(const CLI::App& command);

// Returns a summary of FormatHelp() that fits on a screen of 80 by 24 characters.
std::string FormatShortHelp(const CLI::App& command);

// Returns the same information as FormatHelp(), for `command` and all commands below it.
Json HelpToJson(const CLI::App& command);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLI_HELP_H_
