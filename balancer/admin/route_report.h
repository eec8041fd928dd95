// The results of all routes at one time, indexed by pool. Describing one pool therefore takes time
// in proportion to its own routes.
//
// Thread safety: immutable.
#ifndef SYNOD_BALANCER_ADMIN_ROUTE_REPORT_H_
#define SYNOD_BALANCER_ADMIN_ROUTE_REPORT_H_

#include <cstddef>
#include <string>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "balancer/policies/route_stats.h"
#include "common/diagnosis/evidence.h"

namespace synod::balancer {

class RouteReport {
 public:
  // Whether each pool has a ready backend.
  using Readiness = absl::flat_hash_map<std::string, bool>;

  RouteReport(std::vector<RouteResult> results, Readiness readiness);

  const std::vector<RouteResult>& all() const { return results_; }
  // Returns the routes that lead to `pool`, and then the calls that match no route.
  std::vector<RouteResult> Of(const std::string& pool) const;

  // Sets the fields of `evidence` that describe the routes of `pool`.
  void AddEvidence(const std::string& pool, bool with_unrouted_calls,
                   diagnosis::Evidence& evidence) const;

 private:
  const std::vector<RouteResult> results_;
  const Readiness readiness_;
  absl::flat_hash_map<std::string, std::vector<size_t>> indexes_by_pool_;
  absl::flat_hash_map<std::string, int> ready_pools_by_route_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_ROUTE_REPORT_H_
