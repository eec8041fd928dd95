// Parses the value of --routes. docs/balancer/pools.md describes the format.
//
// Thread safety: the functions are pure.
#ifndef SYNOD_BALANCER_CONFIG_ROUTE_OPTIONS_H_
#define SYNOD_BALANCER_CONFIG_ROUTE_OPTIONS_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "balancer/config/pool_options.h"
#include "balancer/policies/route_table.h"

namespace synod::balancer {

// `json` may be empty. Unless a route covers them, all remaining calls go to the pool of
// --backends, or to the only pool if there are no routes. Returns an InvalidArgument error that
// names the key. Appends to `warnings` what is valid but probably not intended.
absl::StatusOr<RouteTable> ParseRoutes(const std::string& json,
                                       const std::vector<PoolOptions>& pools,
                                       std::vector<std::string>& warnings);

// Returns the cluster that clients read keys from, or null if there is none.
const PoolOptions* FindDataPool(const RouteTable& routes, const std::vector<PoolOptions>& pools);

// Returns the cluster that keeps the shared settings: the data pool, or else the first cluster.
const PoolOptions* FindStorePool(const RouteTable& routes, const std::vector<PoolOptions>& pools);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONFIG_ROUTE_OPTIONS_H_
