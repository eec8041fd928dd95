// `synodctl paxos status`, which lists the role, ballot and log position of every member.
#ifndef SYNOD_SERVICES_TOOLS_CTL_PAXOS_STATUS_H_
#define SYNOD_SERVICES_TOOLS_CTL_PAXOS_STATUS_H_

#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

// Fails only if one of the session's endpoints does not respond. Any other member that is down is
// listed as such.
ExitCode PaxosStatus(const Session& session);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_PAXOS_STATUS_H_
