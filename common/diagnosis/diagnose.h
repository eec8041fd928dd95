// Turns the members' views into a verdict and a list of problems.
//
// Each node compares its own measurements with thresholds and reports the abnormal ones as
// conditions (services/node/condition_tracker.h). Durations therefore do not depend on how
// long the observer has been running. Diagnose() combines the views. It decides whether there is a
// quorum, attributes each symptom to a member, and omits symptoms that another problem explains.
// A member counts as down only if its peers cannot reach it either, so that a fault in the
// observer's network is not mistaken for a lost quorum. Routing and consensus never depend on the
// result.
//
// Thread safety: the functions are pure.
#ifndef SYNOD_COMMON_DIAGNOSIS_DIAGNOSE_H_
#define SYNOD_COMMON_DIAGNOSIS_DIAGNOSE_H_

#include <vector>

#include "absl/time/time.h"
#include "common/diagnosis/evidence.h"
#include "common/diagnosis/findings.h"
#include "common/tls/certificates.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "synod/cluster/v1/diagnosis.pb.h"

namespace synod::diagnosis {

// Accepts any evidence, including restricted, outdated and contradictory views. The verdict is
// "healthy" only if every member has sent a current view.
cluster::v1::Diagnosis Diagnose(const Evidence& evidence);

// Returns a CERTIFICATE_EXPIRING condition for each certificate that expires soon or has expired.
std::vector<cluster::v1::Condition> CertificateConditions(
    const std::vector<CertificateExpiry>& expiries, absl::Time now);

}  // namespace synod::diagnosis

#endif  // SYNOD_COMMON_DIAGNOSIS_DIAGNOSE_H_
