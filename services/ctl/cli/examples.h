// The examples in the help. A test checks that every command has one and that all of them parse.
#ifndef SYNOD_SERVICES_CTL_CLI_EXAMPLES_H_
#define SYNOD_SERVICES_CTL_CLI_EXAMPLES_H_

#include <vector>

#include "absl/strings/string_view.h"

namespace synod::ctl {

struct Example {
  const char* command;  // Such as "member add". Empty for synodctl itself.
  const char* description;
  const char* command_line;
};

// Returns the examples of the command at `path`, such as "synodctl member add".
std::vector<Example> FindExamples(absl::string_view path);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_CLI_EXAMPLES_H_
