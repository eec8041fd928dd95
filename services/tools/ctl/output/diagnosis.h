// Formats a diagnosis and the state of a member for the terminal.
#ifndef SYNOD_SERVICES_TOOLS_CTL_OUTPUT_DIAGNOSIS_H_
#define SYNOD_SERVICES_TOOLS_CTL_OUTPUT_DIAGNOSIS_H_

#include <string>

#include "common/diagnosis/roster.h"
#include "synod/cluster/v1/diagnosis.pb.h"

namespace synod::ctl {

// Returns the summary line, followed by a paragraph for each problem.
std::string FormatDiagnosis(const cluster::v1::Diagnosis& diagnosis);

// Returns leader, follower, learner, starting, leaderless, unreachable or down.
const char* DisplayRole(const diagnosis::RosterEntry& entry);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_OUTPUT_DIAGNOSIS_H_
