// Converts the validity periods of a program's certificates into conditions.
//
// Thread safety: the function is pure.
#ifndef SYNOD_COMMON_DIAGNOSIS_CERTIFICATE_CONDITIONS_H_
#define SYNOD_COMMON_DIAGNOSIS_CERTIFICATE_CONDITIONS_H_

#include <vector>

#include "absl/time/time.h"
#include "common/tls/certificates.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::diagnosis {

// Returns a CERTIFICATE_EXPIRING condition for each certificate that expires soon or has expired.
std::vector<cluster::v1::Condition> CertificateConditions(
    const std::vector<CertificateExpiry>& expiries, absl::Time now);

}  // namespace synod::diagnosis

#endif  // SYNOD_COMMON_DIAGNOSIS_CERTIFICATE_CONDITIONS_H_
