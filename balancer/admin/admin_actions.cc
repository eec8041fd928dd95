#include "balancer/admin/admin_actions.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "balancer/control/core/view_builder.h"
#include "common/base/status_macros.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {
namespace {

// Returns the error that Control::ChangeWeights() would return.
absl::Status CheckNewWeights(const Control& control, WeightMap weights) {
  Settings settings = control.settings();
  const WeightMap current = std::exchange(settings.weights, weights);
  RETURN_IF_ERROR(CheckSettings(settings));
  for (const auto& [name, weight] : current) weights.erase(name);
  return CheckWeightNames(weights, ValidWeightNames(*control.view()));
}

AuditRecord::Details DetailsOf(const WeightChange& change) {
  return {{"weights", FormatWeights(change.weights)},
          {"replaces", absl::StrJoin(change.removed, ",")}};
}

}  // namespace

AdminActions::Result AdminActions::SetPolicy(const AdminCaller& caller, const std::string& pool,
                                             const std::string& policy) const {
  Result selected = SelectPools(pool);
  if (pool.ends_with(absl::StrCat("/", etcd::kRootShard))) {
    return Apply(caller, "SetPolicy", {{"policy", policy}, {"shard", etcd::kRootShard}}, selected,
                 [&](Control& control) { return control.SetRootPolicy(policy); });
  }
  // The shards inherit only a change of the root's policy, and may have been given another since.
  if (selected.ok()) {
    const std::string shard_prefix = selected->front().view()->pool + "/";
    for (StateSource& source : pools_()) {
      if (source.view()->pool.starts_with(shard_prefix)) selected->push_back(std::move(source));
    }
  }
  return Apply(caller, "SetPolicy", {{"policy", policy}}, selected,
               [&](Control& control) { return control.SetPolicy(policy); });
}

AdminActions::Result AdminActions::SetWeights(const AdminCaller& caller, const std::string& pool,
                                              const WeightMap& weights) const {
  return Apply(caller, "SetWeights", {{"weights", FormatWeights(weights)}}, SelectPools(pool),
               [&](Control& control) { return control.SetWeights(weights); });
}

AdminActions::Result AdminActions::ChangeWeights(const AdminCaller& caller,
                                                 const std::vector<WeightChange>& changes) const {
  std::vector<StateSource> pools;
  for (const WeightChange& change : changes) {
    const Result selected = SelectPools(change.pool);
    const absl::Status status = selected.ok()
                                    ? CheckNewWeights(*selected->front().control, change.weights)
                                    : selected.status();
    if (!status.ok()) return Audit(caller, "SetWeights", DetailsOf(change), status);
    pools.push_back(selected->front());
  }

  for (size_t i = 0; i < changes.size(); ++i) {
    const auto apply = [&change = changes[i]](Control& control) {
      return control.ChangeWeights(change.weights, change.removed);
    };
    RETURN_IF_ERROR(
        Apply(caller, "SetWeights", DetailsOf(changes[i]), std::vector{pools[i]}, apply).status());
  }
  return pools;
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
    ASSIGN_OR_RETURN(const StateSource named_pool, FindPoolOrRoot(pools, pool));
    return std::vector{named_pool};
  }
  // A cluster with shards counts as one pool.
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
