#include "balancer/control/pool_overrides.h"

#include <algorithm>
#include <ranges>
#include <tuple>
#include <utility>

#include "common/etcd/shard_map.h"

namespace synod::balancer {
namespace {

auto PolicySources(const ControlOptions& options) {
  return std::tie(options.settings.policy, OverridesOf(options).policy,
                  OverridesOf(options, etcd::kRootShard).policy);
}

auto WeightSources(const ControlOptions& options) {
  return std::tie(options.settings.weights, OverridesOf(options).weights);
}

Control::DrainProgress FindProgress(const std::string& name, const Drains& drains, const View& view,
                                    bool knows_backends) {
  const Backend* backend = view.Find(name);
  if (backend == nullptr && !view.generic) {
    const auto member = std::ranges::find(view.backends, name, &Backend::name);
    if (member != view.backends.end()) backend = &*member;
  }
  // Another registration may have inherited the address.
  if (backend != nullptr && FindDrain(drains, *backend) == nullptr) backend = nullptr;

  Control::DrainProgress progress{.open_calls =
                                      backend != nullptr ? backend->stats->in_flight() : 0};
  for (const Backend& departed : view.departed_backends) {
    if (departed.name == name) progress.open_calls += departed.stats->in_flight();
  }
  progress.is_missing = knows_backends && backend == nullptr && progress.open_calls == 0 &&
                        !std::ranges::contains(view.members_without_address, name);
  return progress;
}

}  // namespace

const Overrides& OverridesOf(const ControlOptions& options, absl::string_view shard) {
  static const auto& none = *new Overrides();
  if (!options.overrides) return none;
  const auto found = options.overrides->find(std::string(shard));
  return found == options.overrides->end() ? none : found->second;
}

Settings OverriddenSettings(const ControlOptions& options) {
  Settings settings = options.settings;
  const Overrides& overrides = OverridesOf(options);
  if (overrides.policy) settings.policy = overrides.policy->value;
  if (overrides.weights) settings.weights = overrides.weights->value;
  if (const auto& root_policy = OverridesOf(options, etcd::kRootShard).policy)
    settings.shard_policy = std::exchange(settings.policy, root_policy->value);
  return settings;
}

void ApplyOverrides(const ControlOptions& before, const ControlOptions& after,
                    DesiredState& desired) {
  Settings current = std::exchange(desired.settings, OverriddenSettings(after));
  if (PolicySources(before) == PolicySources(after)) {
    desired.settings.policy = std::move(current.policy);
    desired.settings.shard_policy = std::move(current.shard_policy);
  }
  if (WeightSources(before) == WeightSources(after))
    desired.settings.weights = std::move(current.weights);

  const Drains& old_drains = OverridesOf(before).drains;
  const Drains& new_drains = OverridesOf(after).drains;
  for (const std::string& name : std::views::keys(old_drains)) {
    if (!new_drains.contains(name)) desired.drained.erase(name);
  }
  if (const auto& undrain = OverridesOf(after).undrain;
      undrain != OverridesOf(before).undrain && !new_drains.contains(undrain.value))
    desired.drained.erase(undrain.value);
  for (const auto& [name, drain] : new_drains) {
    const auto old_drain = old_drains.find(name);
    if (old_drain == old_drains.end() || old_drain->second != drain) desired.drained[name] = drain;
  }

  // All balancers must agree on the owners, so a pool that gains them loses its local changes.
  if (after.registry_mode() == RegistryMode::kPool) return;
  desired.settings = OverriddenSettings(after);
  if (after.is_exclusive) desired.drained = new_drains;
}

Control::OperatorState DescribeOverrides(const ControlOptions& options, const DesiredState& desired,
                                         const View& view, bool knows_backends) {
  Control::OperatorState state;
  const Settings shared = OverriddenSettings(options);
  if (desired.settings.policy != shared.policy)
    state.local_changes.push_back("policy " + desired.settings.policy);
  if (desired.settings.weights != shared.weights) state.local_changes.emplace_back("weights");

  Drains drains = OverridesOf(options).drains;
  for (const std::string& name : std::views::keys(drains)) {
    if (!desired.drained.contains(name)) state.local_changes.push_back("undrain " + name);
  }
  for (const auto& [name, drain] : desired.drained) {
    if (drains.insert_or_assign(name, drain).second) state.local_changes.push_back("drain " + name);
  }

  for (const std::string& name : std::views::keys(drains))
    state.drains[name] = FindProgress(name, drains, view, knows_backends);
  return state;
}

}  // namespace synod::balancer
