// Runs the program that a user has named behind `lock` or `watch`.
#ifndef SYNOD_SERVICES_CTL_CHILD_PROGRAM_H_
#define SYNOD_SERVICES_CTL_CHILD_PROGRAM_H_

#include <string>
#include <vector>

#include "services/ctl/session.h"

namespace synod::ctl {

// Runs it to its end, with no signal blocked and with `environment` (NAME=value) on top of this
// program's. Returns its exit code, and says on stderr when it has failed.
ExitCode RunProgram(std::vector<std::string> program, std::vector<std::string> environment);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_CHILD_PROGRAM_H_
