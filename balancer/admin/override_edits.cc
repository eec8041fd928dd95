#include "balancer/admin/override_edits.h"

#include <set>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "balancer/control/shared_overrides.h"
#include "common/base/parse.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {
namespace {

using cluster::v1::PoolOverrides;
using cluster::v1::PoolReport;
using cluster::v1::SharedSettings;

// Only the policy distinguishes the root from its whole cluster.
std::string SharedNameWithoutRoot(const SharedSnapshot& snapshot, absl::string_view pool) {
  return ToSharedName(absl::StripSuffix(pool, absl::StrCat("/", etcd::kRootShard)),
                      snapshot.store_pool);
}

cluster::v1::Override MakeOverride(const SharedSnapshot& snapshot, const std::string& pool,
                                   const std::string& value,
                                   const std::string& (PoolReport::*configured)() const) {
  std::set<std::string> values;
  for (const cluster::v1::BalancerReport& report : snapshot.balancers) {
    const auto found = report.pools().find(SharedNameWithoutRoot(snapshot, pool));
    if (found != report.pools().end()) values.insert((found->second.*configured)());
  }

  cluster::v1::Override override;
  override.set_value(value);
  override.set_version(snapshot.settings.version() + 1);
  override.mutable_configured()->Assign(values.begin(), values.end());
  return override;
}

// Calls `edit` for each pool, and drops those that are left without overrides.
void EditPools(SharedSettings& settings,
               absl::FunctionRef<void(const std::string& shared_name, PoolOverrides&)> edit) {
  auto& pools = *settings.mutable_pools();
  for (auto next = pools.begin(); next != pools.end();) {
    edit(next->first, next->second);
    next = next->second.ByteSizeLong() == 0 ? pools.erase(next) : std::next(next);
  }
}

}  // namespace

void StorePolicy(const SharedSnapshot& snapshot, const std::string& pool, const std::string& policy,
                 SharedSettings& settings) {
  const std::string shared_name = ToSharedName(pool, snapshot.store_pool);
  EditPools(settings, [&](const std::string& name, PoolOverrides& overrides) {
    if (name.starts_with(shared_name + "/")) overrides.clear_policy();
  });
  *(*settings.mutable_pools())[shared_name].mutable_policy() =
      MakeOverride(snapshot, pool, policy, &PoolReport::configured_policy);
}

void StoreWeights(const SharedSnapshot& snapshot, const std::string& pool, const WeightMap& weights,
                  SharedSettings& settings) {
  *(*settings.mutable_pools())[SharedNameWithoutRoot(snapshot, pool)].mutable_weights() =
      MakeOverride(snapshot, pool, FormatWeights(weights), &PoolReport::configured_weights);
}

std::optional<WeightMap> FindStoredWeights(const SharedSnapshot& snapshot,
                                           const std::string& pool) {
  const std::string shared_name = SharedNameWithoutRoot(snapshot, pool);
  const auto stored = snapshot.settings.pools().find(shared_name);
  const auto own = snapshot.own().pools().find(shared_name);
  if (stored == snapshot.settings.pools().end() || own == snapshot.own().pools().end() ||
      !IsInEffect(stored->second.weights(), own->second.configured_weights()))
    return std::nullopt;
  const absl::StatusOr<WeightMap> weights = ParseWeights(stored->second.weights().value());
  return weights.ok() ? std::optional(*weights) : std::nullopt;
}

void StoreDrain(const SharedSnapshot& snapshot, const std::string& pool, const Backend& backend,
                bool ends_calls, SharedSettings& settings) {
  PoolOverrides& overrides = (*settings.mutable_pools())[SharedNameWithoutRoot(snapshot, pool)];
  cluster::v1::Drain& drain = (*overrides.mutable_drains())[backend.name] = cluster::v1::Drain();
  drain.set_version(snapshot.settings.version() + 1);
  if (backend.discovery_revision) drain.set_discovery_revision(*backend.discovery_revision);
  drain.set_ends_calls(ends_calls);
}

void StoreUndrain(const SharedSnapshot& snapshot, const std::string& pool,
                  const std::string& backend, SharedSettings& settings) {
  PoolOverrides& overrides = (*settings.mutable_pools())[SharedNameWithoutRoot(snapshot, pool)];
  overrides.mutable_drains()->erase(backend);
  overrides.mutable_undrain()->set_value(backend);
  overrides.mutable_undrain()->set_version(snapshot.settings.version() + 1);
}

bool EraseDrain(const SharedSnapshot& snapshot, const std::string& pool, const std::string& backend,
                SharedSettings& settings) {
  bool has_erased = false;
  EditPools(settings, [&](const std::string& name, PoolOverrides& overrides) {
    if (pool.empty() || name == SharedNameWithoutRoot(snapshot, pool))
      has_erased |= overrides.mutable_drains()->erase(backend) > 0;
  });
  return has_erased;
}

void ResetOverrides(const SharedSnapshot& snapshot, const std::string& pool,
                    SharedSettings& settings) {
  const std::string shared_name = ToSharedName(pool, snapshot.store_pool);
  EditPools(settings, [&](const std::string& name, PoolOverrides& overrides) {
    if (pool.empty() || name == shared_name || name.starts_with(shared_name + "/")) {
      overrides.clear_policy();
      overrides.clear_weights();
    }
    if (name == SharedNameWithoutRoot(snapshot, pool)) overrides.clear_weights();
  });
}

}  // namespace synod::balancer
