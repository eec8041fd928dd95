#include "balancer/admin/admin_actions.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "balancer/control/core/view_builder.h"
#include "common/base/status_macros.h"

namespace synod::balancer {

AdminActions::Result AdminActions::SetPolicy(const AdminCaller& caller, const std::string& pool,
                                             const std::string& policy) const {
  return Apply(caller, "SetPolicy", {{"policy", policy}}, SelectPools(pool),
               [&](Control& control) { return control.SetPolicy(policy); });
}

AdminActions::Result AdminActions::SetWeights(const AdminCaller& caller, const std::string& pool,
                                              const WeightMap& weights) const {
  return Apply(caller, "SetWeights", {{"weights", FormatWeights(weights)}}, SelectPools(pool),
               [&](Control& control) { return control.SetWeights(weights); });
}

AdminActions::Result AdminActions::ChangeWeights(const AdminCaller& caller, const std::string& pool,
                                                 const WeightMap& weights,
                                                 const std::vector<std::string>& removed) const {
  return Apply(caller, "SetWeights",
               {{"weights", FormatWeights(weights)}, {"replaces", absl::StrJoin(removed, ",")}},
               SelectPools(pool),
               [&](Control& control) { return control.ChangeWeights(weights, removed); });
}

AdminActions::Result AdminActions::SetDrained(const AdminCaller& caller, const std::string& pool,
                                              const std::string& backend, bool drained) const {
  return Apply(caller, drained ? "Drain" : "Undrain", {{"backend", backend}},
               SelectPools(pool, backend),
               [&](Control& control) { return control.SetDrained(backend, drained); });
}

AdminActions::Result AdminActions::AdoptCluster(const AdminCaller& caller, const std::string& pool,
                                                const std::string& uuid) const {
  return Apply(caller, "AdoptCluster", {{"cluster_uuid", uuid}}, SelectPools(pool),
               [&](Control& control) { return control.AdoptCluster(uuid); });
}

AdminActions::Result AdminActions::SelectPools(const std::string& pool,
                                               const std::string& backend) const {
  std::vector<StateSource> pools = pools_();
  if (!pool.empty()) {
    ASSIGN_OR_RETURN(const StateSource named_pool, FindPool(pools, pool));
    return std::vector{named_pool};
  }
  // The shards inherit the policy of their root.
  if (backend.empty())
    std::erase_if(pools, [](const StateSource& source) { return !source.view()->shard.empty(); });
  if (pools.size() == 1) return pools;
  if (!backend.empty()) {
    std::erase_if(pools, [&](const StateSource& source) {
      return std::ranges::count(BackendNames(*source.view()), backend) == 0 &&
             !source.control->IsDrained(backend);
    });
    if (!pools.empty()) return pools;
    return absl::NotFoundError(
        absl::StrCat("no pool has the backend \"", backend, "\"; see synodctl lb status"));
  }
  const absl::StatusOr<StateSource> default_pool = FindPool(pools, kDefaultPool);
  if (default_pool.ok()) return std::vector{*default_pool};
  return absl::InvalidArgumentError("the balancer has several pools; select one with --pool");
}

AdminActions::Result AdminActions::Apply(const AdminCaller& caller, absl::string_view action,
                                         AuditRecord::Details details, Result pools,
                                         absl::FunctionRef<absl::Status(Control&)> change) const {
  if (!pools.ok()) return Audit(caller, action, std::move(details), pools.status());
  for (const StateSource& pool : *pools) {
    AuditRecord::Details pool_details = details;
    if (pool.view()->pool != kDefaultPool) pool_details.emplace_back("pool", pool.view()->pool);
    RETURN_IF_ERROR(Audit(caller, action, std::move(pool_details), change(*pool.control)));
  }
  return pools;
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
