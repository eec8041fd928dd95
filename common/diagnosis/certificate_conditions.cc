#include "common/diagnosis/certificate_conditions.h"

namespace synod::diagnosis {

std::vector<cluster::v1::Condition> CertificateConditions(
    const std::vector<CertificateExpiry>& expiries, absl::Time now) {
  std::vector<cluster::v1::Condition> conditions;
  for (const CertificateExpiry& expiry : expiries) {
    if (expiry.StateAt(now) == CertificateExpiry::State::kValid) continue;
    cluster::v1::Condition& condition = conditions.emplace_back();
    condition.set_kind(cluster::v1::Condition::CERTIFICATE_EXPIRING);
    condition.set_flag(expiry.flag);
    condition.set_value(absl::ToDoubleSeconds(expiry.not_after - now));
    condition.set_duration_ms(
        static_cast<uint64_t>(absl::ToInt64Milliseconds(now - expiry.WarningTime())));
  }
  return conditions;
}

}  // namespace synod::diagnosis
