// Formats a diagnosis for the terminal.
#ifndef SYNOD_SERVICES_TOOLS_CTL_OUTPUT_DIAGNOSIS_H_
#define SYNOD_SERVICES_TOOLS_CTL_OUTPUT_DIAGNOSIS_H_

#include <string>

#include "synod/cluster/v1/diagnosis.pb.h"

namespace synod::ctl {

// Returns the summary line, followed by a paragraph for each problem.
std::string FormatDiagnosis(const cluster::v1::Diagnosis& diagnosis);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_OUTPUT_DIAGNOSIS_H_
