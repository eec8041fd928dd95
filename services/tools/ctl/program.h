// Entry point of synodctl, which implements etcdctl's commands plus Synod-specific ones.
#ifndef SYNOD_SERVICES_TOOLS_CTL_PROGRAM_H_
#define SYNOD_SERVICES_TOOLS_CTL_PROGRAM_H_

#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

// Parses the command line, runs one command and returns its exit code. Writes to stdout and stderr.
ExitCode Run(int argc, const char* const* argv);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_PROGRAM_H_
