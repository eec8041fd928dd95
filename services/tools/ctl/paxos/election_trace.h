// `synodctl paxos trace --election`, which explains how the last leader was elected.
#ifndef SYNOD_SERVICES_TOOLS_CTL_PAXOS_ELECTION_TRACE_H_
#define SYNOD_SERVICES_TOOLS_CTL_PAXOS_ELECTION_TRACE_H_

#include "absl/time/time.h"
#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

// Waits for up to `wait` if an election is in progress or its record has not reached the endpoint.
ExitCode TraceElection(const Session& session, absl::Duration wait);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_PAXOS_ELECTION_TRACE_H_
