// Formats the output of --help. This header is an implementation detail of flags.h.
//
// deploy/manual generates the man pages from this output, so keep its parser in sync.
#ifndef SYNOD_COMMON_CONFIG_FLAG_HELP_H_
#define SYNOD_COMMON_CONFIG_FLAG_HELP_H_

#include <string>
#include <vector>

namespace synod {

struct FlagHelp {
  std::string group;
  std::string name;
  std::string type;           // Such as "DURATION" or "text|json". Empty for a switch.
  std::string default_value;  // Empty if there is none.
  std::string text;
};

struct ProgramHelp {
  struct Example {
    std::string purpose;
    std::string arguments;  // Separated by spaces.
  };

  std::string program;
  std::string environment_prefix;
  std::string description;
  std::vector<Example> examples = {};
  std::vector<FlagHelp> flags = {};
};

// Returns the help text, wrapped at 80 columns. Groups appear in the order of their first flags.
std::string FormatHelp(const ProgramHelp& help);
// Returns the usage and as many examples as fit on a screen of 24 lines.
std::string FormatShortHelp(const ProgramHelp& help);

}  // namespace synod

#endif  // SYNOD_COMMON_CONFIG_FLAG_HELP_H_
