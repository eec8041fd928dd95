// Chooses the pool for a call whose route splits its calls among several pools.
//
// Thread safety: none beyond that of the arguments.
#ifndef SYNOD_BALANCER_POLICIES_SPLIT_H_
#define SYNOD_BALANCER_POLICIES_SPLIT_H_

#include <string>

#include "absl/container/inlined_vector.h"
#include "absl/functional/function_ref.h"
#include "balancer/policies/route_table.h"
#include "balancer/policies/router.h"
#include "common/base/random.h"
#include "common/http/header_list.h"

namespace synod::balancer {

using RouterOfPool = absl::FunctionRef<const Router&(const std::string& pool)>;
using SplitTargets = absl::InlinedVector<const RouteRule::Target*, 4>;

// Chooses in proportion to the weights, among the pools with the best Router::readiness(). Returns
// the first target if no pool is ready.
//
// If a pool of the split balances by a hash key that the call has, the choice depends only on that
// key, and on the names and weights of the pools. It is therefore the same on every balancer. If
// the share of one pool changes relative to all others, keys move only to or from that pool.
const RouteRule::Target& ChooseTarget(const RouteRule& rule, const HeaderList& headers,
                                      RouterOfPool router_of, Random& random);

// Returns the targets among which ChooseTarget() chooses at random. There is at least one.
SplitTargets FindEligibleTargets(const RouteRule& rule, const HeaderList& headers,
                                 RouterOfPool router_of);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_SPLIT_H_
