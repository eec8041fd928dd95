// Runs the child process of the `lock` and `watch` commands.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_CHILD_PROGRAM_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_CHILD_PROGRAM_H_

#include <string>
#include <vector>

#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/commands/lock_guard.h"

namespace synod::ctl {

inline constexpr char kKeyDeletedMessage[] =
    "lost ownership: the key was deleted, or its lease ended";

// Runs `program` with no signals blocked and waits for it to exit. The NAME=value entries in
// `environment` are added to the inherited environment and override variables with the same name.
// Returns the exit code of the child. Failures are also reported on stderr. With `holder`, the
// program is stopped when the lock is lost (lock_guard.h).
ExitCode RunProgram(std::vector<std::string> program, std::vector<std::string> environment,
                    const LockHolder* holder = nullptr);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_CHILD_PROGRAM_H_
