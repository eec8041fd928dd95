// Describes an invalid command line in one line that ends with a suggestion.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLI_PARSE_ERROR_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLI_PARSE_ERROR_H_

#include <string>

namespace CLI {
class App;
class ParseError;
}  // namespace CLI

namespace synod::ctl {

// Returns the innermost command that `app` has parsed, even if parsing failed afterward.
const CLI::App& ParsedCommand(const CLI::App& app);

// Returns the message for the `error` that parsing with `app` produced.
std::string DescribeParseError(const CLI::App& app, const CLI::ParseError& error);

// Returns the message for a `word` that is not a subcommand of `parent`.
std::string DescribeUnknownCommand(const CLI::App& parent, const std::string& word);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLI_PARSE_ERROR_H_
