// The part of Diagnose() that interprets the conditions in the members' views.
//
// Thread safety: the functions only append to `findings`.
#ifndef SYNOD_COMMON_DIAGNOSIS_CONDITION_CHECKS_H_
#define SYNOD_COMMON_DIAGNOSIS_CONDITION_CHECKS_H_

#include <string>
#include <vector>

#include "common/diagnosis/findings.h"
#include "common/diagnosis/roster.h"

namespace synod::diagnosis {

// Reports alarms, mixed versions, stale backups, and the conditions of members and links.
void CheckConditions(const Roster& roster, std::vector<Finding>& findings);

// Reports `condition` if it concerns only the program called `name`. Ignores all other conditions.
void CheckLocalCondition(const std::string& name, const cluster::v1::Condition& condition,
                         std::vector<Finding>& findings);

}  // namespace synod::diagnosis

#endif  // SYNOD_COMMON_DIAGNOSIS_CONDITION_CHECKS_H_
