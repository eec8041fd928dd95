#include "balancer/control/shared_overrides.h"

#include <algorithm>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "balancer/policies/policy.h"
#include "common/base/parse.h"
#include "common/base/sha256.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {
namespace {

std::string RenameCluster(absl::string_view pool, absl::string_view from, absl::string_view to) {
  const absl::string_view cluster = pool.substr(0, pool.find('/'));
  return absl::StrCat(cluster == from ? to : cluster, pool.substr(cluster.size()));
}

// The weights of a large pool would not fit in a report.
std::string DigestOf(const WeightMap& weights) {
  constexpr size_t kDigestBytes = 8;
  if (weights.empty()) return "";
  Sha256 hash;
  hash.Add(FormatWeights(weights));
  return absl::BytesToHexString(hash.Finish().substr(0, kDigestBytes));
}

Overrides ParseOverrides(const cluster::v1::PoolOverrides& stored, const std::string& policy,
                         const WeightMap& weights) {
  Overrides overrides;
  if (IsInEffect(stored.policy(), policy) && MakePolicy(stored.policy().value()).ok())
    overrides.policy = {stored.policy().value(), stored.policy().version()};
  if (stored.has_weights() && IsInEffect(stored.weights(), DigestOf(weights))) {
    const absl::StatusOr<WeightMap> parsed = ParseWeights(stored.weights().value());
    if (parsed.ok()) overrides.weights = {*parsed, stored.weights().version()};
  }
  overrides.undrain = {stored.undrain().value(), stored.undrain().version()};
  for (const auto& [name, drain] : stored.drains())
    overrides.drains[name] = {drain.version(), drain.discovery_revision(), drain.ends_calls()};
  return overrides;
}

void ReportShard(const Control& control, const std::string& policy, const WeightMap& weights,
                 cluster::v1::PoolReport& report) {
  report.set_configured_policy(policy);
  report.set_configured_weights(DigestOf(weights));
  const Control::OperatorState state = control.DescribeOperatorState();
  report.mutable_local_changes()->Assign(state.local_changes.begin(), state.local_changes.end());
  for (const auto& [name, progress] : state.drains) {
    cluster::v1::DrainReport& drain = (*report.mutable_drains())[name];
    drain.set_is_missing(progress.is_missing);
    drain.set_open_calls(progress.open_calls);
  }
}

}  // namespace

std::string ToSharedName(absl::string_view pool, absl::string_view store_pool) {
  return RenameCluster(pool, store_pool, kSharedStoreName);
}

std::string FromSharedName(absl::string_view pool, absl::string_view store_pool) {
  return RenameCluster(pool, kSharedStoreName, store_pool);
}

bool IsInEffect(const cluster::v1::Override& override, const std::string& configured) {
  return std::ranges::contains(override.configured(), configured);
}

OverridesByShard SelectOverrides(const cluster::v1::SharedSettings& settings,
                                 const std::string& shared_name, const ControlOptions& configured) {
  OverridesByShard result;
  const std::string& policy = configured.settings.policy;
  if (const auto own = settings.pools().find(shared_name); own != settings.pools().end()) {
    Overrides& overrides = result[""] =
        ParseOverrides(own->second, policy, configured.settings.weights);
    // These may date from before the pool had owners, on which all balancers must agree.
    if (configured.registry_mode() != RegistryMode::kPool) {
      overrides.policy.reset();
      overrides.weights.reset();
    }
  }
  if (configured.generic) return result;

  for (const auto& [name, stored] : settings.pools()) {
    absl::string_view shard = name;
    if (absl::ConsumePrefix(&shard, shared_name + "/"))
      result[std::string(shard)] = ParseOverrides(stored, policy, /*weights=*/{});
  }
  return result;
}

void ReportPool(const Control& control, const std::string& shared_name, const Settings& configured,
                cluster::v1::BalancerReport& report) {
  auto& pools = *report.mutable_pools();
  ReportShard(control, configured.policy, configured.weights, pools[shared_name]);
  for (const std::shared_ptr<Control>& shard : control.shards()) {
    ReportShard(*shard, configured.policy, /*weights=*/{},
                pools[absl::StrCat(shared_name, "/", shard->view()->shard)]);
  }
}

}  // namespace synod::balancer
