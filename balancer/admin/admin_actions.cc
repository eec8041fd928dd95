#include "balancer/admin/admin_actions.h"

#include <utility>

namespace synod::balancer {

absl::Status AdminActions::SetPolicy(const AdminCaller& caller, const std::string& policy) const {
  return Audit(caller, "SetPolicy", {{"policy", policy}}, control_->SetPolicy(policy));
}

absl::Status AdminActions::SetWeights(const AdminCaller& caller, const WeightMap& weights) const {
  return Audit(caller, "SetWeights", {{"weights", FormatWeights(weights)}},
               control_->SetWeights(weights));
}

absl::Status AdminActions::SetDrained(const AdminCaller& caller, const std::string& backend,
                                      bool drained) const {
  return Audit(caller, drained ? "Drain" : "Undrain", {{"backend", backend}},
               control_->SetDrained(backend, drained));
}

absl::Status AdminActions::AdoptCluster(const AdminCaller& caller, const std::string& uuid) const {
  return Audit(caller, "AdoptCluster", {{"cluster_uuid", uuid}}, control_->AdoptCluster(uuid));
}

absl::Status AdminActions::Audit(const AdminCaller& caller, absl::string_view action,
                                 AuditRecord::Details details, absl::Status status) const {
  details.emplace_back("interface", caller.interface);
  log_->Audit({.action = action,
               .outcome = AuditOutcomeOf(status),
               .certificate = caller.certificate,
               .client = caller.address,
               .details = std::move(details),
               .error = std::string(status.message())});
  return status;
}

}  // namespace synod::balancer
