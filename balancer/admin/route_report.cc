#include "balancer/admin/route_report.h"

#include <utility>

namespace synod::balancer {

RouteReport::RouteReport(std::vector<RouteResult> results, Readiness readiness)
    : results_(std::move(results)), readiness_(std::move(readiness)) {
  for (size_t i = 0; i < results_.size(); ++i) {
    const RouteResult& result = results_[i];
    indexes_by_pool_[result.pool].push_back(i);
    const auto pool = readiness_.find(result.pool);
    ready_pools_by_route_[result.route] += pool != readiness_.end() && pool->second;
  }
}

std::vector<RouteResult> RouteReport::Of(const std::string& pool) const {
  std::vector<RouteResult> results;
  for (const std::string& name : {pool, std::string()}) {
    const auto found = indexes_by_pool_.find(name);
    if (found == indexes_by_pool_.end()) continue;
    for (const size_t index : found->second) results.push_back(results_[index]);
  }
  return results;
}

void RouteReport::AddEvidence(const std::string& pool, bool with_unrouted_calls,
                              diagnosis::Evidence& evidence) const {
  // A new pool is diagnosed before the configuration that names it has taken effect.
  const auto readiness = readiness_.find(pool);
  evidence.is_spare_pool = readiness != readiness_.end();
  const int own_share = evidence.is_spare_pool && readiness->second ? 1 : 0;

  for (const RouteResult& result : Of(pool)) {
    if (result.is_failing && (with_unrouted_calls || !result.pool.empty()))
      evidence.failing_routes[result.pool.empty() ? "" : result.route] = {result.last_error,
                                                                          result.failure_code};
    if (result.pool.empty()) continue;

    // Only the calls that ask for it take a route with headers. If they fail, that is reported.
    if (!result.has_headers && ready_pools_by_route_.at(result.route) <= own_share)
      evidence.is_spare_pool = false;
    for (const auto& [reason, routes] :
         {std::pair(Shedding::kOverload, &evidence.overloaded_routes),
          std::pair(Shedding::kRateLimit, &evidence.rate_limited_routes)}) {
      const auto index = static_cast<size_t>(reason);
      if (result.is_shedding[index]) (*routes)[result.route] = result.shed_calls[index];
    }
  }
}

}  // namespace synod::balancer
