// Runs the child process of the `lock` and `watch` commands.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_CHILD_PROGRAM_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_CHILD_PROGRAM_H_

#include <functional>
#include <string>
#include <vector>

#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

// Runs `program` with no signals blocked and waits for it to exit. The NAME=value entries in
// `environment` are added to the inherited environment and override variables with the same name.
// Returns the exit code of the child. Failures are also reported on stderr. If `next_signal` is
// set, it is polled while the child runs, and the child gets each signal other than 0 it returns.
ExitCode RunProgram(std::vector<std::string> program, std::vector<std::string> environment,
                    const std::function<int()>& next_signal = nullptr);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_CHILD_PROGRAM_H_
