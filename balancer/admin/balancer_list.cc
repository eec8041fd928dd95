#include "balancer/admin/balancer_list.h"

#include <algorithm>
#include <map>
#include <set>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/strip.h"
#include "balancer/control/shared_overrides.h"
#include "common/base/escaping.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {
namespace {

using cluster::v1::BalancerReport;
using cluster::v1::PoolReport;

// A balancer is silent once it has missed this many reports.
constexpr double kMissedReports = 2.5;

// Protocol Buffers' maps have no order.
template <class Map>
auto Sorted(const Map& map) {
  std::map<std::string, const typename Map::mapped_type*> sorted;
  for (const auto& [key, value] : map) sorted[key] = &value;
  return sorted;
}

std::string InPool(const SharedSnapshot& snapshot, const std::string& shared_name) {
  return absl::StrCat(" in pool ", FromSharedName(shared_name, snapshot.store_pool));
}

uint32_t CountOpenCalls(const BalancerReport& report, const std::string& backend) {
  uint32_t count = 0;
  for (const auto& [name, pool] : report.pools()) {
    const auto drain = pool.drains().find(backend);
    if (drain != pool.drains().end()) count += drain->second.open_calls();
  }
  return count;
}

// Returns why the balancer does not meet the expectation, or an empty string.
std::string FindShortfall(const BalancerReport& report, const Expectation& expected) {
  if (report.cannot_report()) {
    return "cannot confirm changes; give it --backend-user or a client certificate, upgrade it, or "
           "see its log";
  }

  const absl::Duration age = absl::Milliseconds(report.age_ms());
  const bool is_draining =
      expected.drained_backend && CountOpenCalls(report, *expected.drained_backend) > 0;
  const absl::Duration interval =
      is_draining ? SettingsFollower::kDrainReportInterval : SettingsFollower::kReportInterval;
  if (report.applied_version() < expected.settings_version || age > interval * kMissedReports) {
    return absl::StrCat("has not confirmed the current settings, and last reported ",
                        absl::FormatDuration(absl::Trunc(age, absl::Seconds(1))),
                        " ago; if it has stopped, run 'synodctl lb forget ",
                        QuoteForShell(report.name()), "'");
  }

  const BalancerReport::Routes& routes = report.routes();
  if (!expected.routes_version || !report.has_routes()) return "";
  if (routes.has_version() && routes.version() >= *expected.routes_version && !routes.has_failure())
    return "";
  if (routes.has_failure() && routes.failure().version() >= *expected.routes_version)
    return "could not apply the stored routes: " + routes.failure().error();
  return *expected.routes_version == 0 ? "has no routes; run 'synodctl lb apply FILE'"
                                       : "has not applied the stored routes yet";
}

// Returns the ways in which a balancer routes differently from what the shared settings say.
std::vector<std::string> FindDifferences(const SharedSnapshot& snapshot,
                                         const BalancerReport& report) {
  std::vector<std::string> notes;
  if (report.cannot_report()) return notes;
  for (const auto& [name, pool] : Sorted(report.pools())) {
    if (pool->local_changes().empty()) continue;
    notes.push_back(absl::StrCat("has local changes", InPool(snapshot, name), ": ",
                                 absl::StrJoin(pool->local_changes(), ", ")));
  }
  if (report.config_digest() != snapshot.own().config_digest())
    notes.push_back("is configured with other pools or routes than " + snapshot.own().name());
  if (!report.has_routes() && snapshot.settings.routes_version() != 0)
    notes.emplace_back("ignores the stored routes, because it runs without --stored-routes");
  return notes;
}

// Returns the reports of a pool by balancer. The pool POOL/root is reported as POOL.
std::multimap<std::string, const PoolReport*> FindPoolReports(const SharedSnapshot& snapshot,
                                                              absl::string_view shared_name) {
  absl::ConsumeSuffix(&shared_name, absl::StrCat("/", etcd::kRootShard));
  std::multimap<std::string, const PoolReport*> pools;
  for (const BalancerReport& report : snapshot.balancers) {
    const auto pool = report.pools().find(std::string(shared_name));
    if (pool != report.pools().end()) pools.emplace(report.name(), &pool->second);
  }
  return pools;
}

std::string DescribeSuperseding(const std::multimap<std::string, const PoolReport*>& pools,
                                const cluster::v1::Override& override,
                                const std::string& (PoolReport::*configured)() const) {
  std::vector<std::string> names;
  for (const auto& [balancer, pool] : pools) {
    if (!IsInEffect(override, (pool->*configured)())) names.push_back(balancer);
  }
  if (pools.empty()) return " (no balancer has this pool)";
  if (names.empty()) return "";
  return absl::StrCat(" (superseded by the configuration of ", ListNames(names), ")");
}

std::string DescribeDrain(const std::multimap<std::string, const PoolReport*>& pools,
                          const std::string& backend) {
  bool has_match = false;
  uint32_t open_calls = 0;
  for (const auto& [balancer, pool] : pools) {
    const auto drain = pool->drains().find(backend);
    has_match |= drain == pool->drains().end() || !drain->second.is_missing();
    if (drain != pool->drains().end()) open_calls += drain->second.open_calls();
  }
  if (!has_match) return " (matches no backend)";
  return open_calls == 0 ? "" : absl::StrCat(" (open calls: ", open_calls, ")");
}

void AddOverrides(const SharedSnapshot& snapshot, v1::BalancerList& list) {
  const auto add = [&list](const auto&... pieces) {
    list.add_overrides(EscapeForDisplay(absl::StrCat(pieces...)));
  };
  for (const auto& [name, overrides] : Sorted(snapshot.settings.pools())) {
    const auto pools = FindPoolReports(snapshot, name);
    const std::string place = InPool(snapshot, name);
    if (const cluster::v1::Override& policy = overrides->policy(); overrides->has_policy()) {
      add("policy ", policy.value(), place,
          DescribeSuperseding(pools, policy, &PoolReport::configured_policy));
    }
    if (const cluster::v1::Override& weights = overrides->weights(); overrides->has_weights()) {
      add("weights ", weights.value().empty() ? "removed" : weights.value(), place,
          DescribeSuperseding(pools, weights, &PoolReport::configured_weights));
    }
    for (const auto& [backend, drain] : Sorted(overrides->drains()))
      add("drain ", backend, place, DescribeDrain(pools, backend));
  }
}

}  // namespace

v1::BalancerList DescribeBalancers(const SharedSnapshot& snapshot, const Expectation& expected) {
  v1::BalancerList list;
  list.set_routes_version(snapshot.settings.routes_version());
  AddOverrides(snapshot, list);

  // Any user of the store can write a report, so its text is escaped.
  for (const BalancerReport& report : snapshot.balancers) {
    v1::Balancer& balancer = *list.add_balancers();
    balancer.set_name(EscapeForDisplay(report.name()));
    balancer.set_release(EscapeForDisplay(report.release()));
    balancer.set_shortfall(EscapeForDisplay(FindShortfall(report, expected)));
    for (const std::string& difference : FindDifferences(snapshot, report))
      balancer.add_differences(EscapeForDisplay(difference));
    if (report.routes().has_version()) balancer.set_routes_version(report.routes().version());
    if (expected.drained_backend)
      balancer.set_open_calls(CountOpenCalls(report, *expected.drained_backend));
  }
  std::ranges::sort(*list.mutable_balancers(), {}, &v1::Balancer::name);
  return list;
}

}  // namespace synod::balancer
