// Describes the balancers of a store and their shared overrides, for synodctl and the console.
//
// Thread safety: the function is pure.
#ifndef SYNOD_BALANCER_ADMIN_BALANCER_LIST_H_
#define SYNOD_BALANCER_ADMIN_BALANCER_LIST_H_

#include <cstdint>
#include <optional>
#include <string>

#include "balancer/admin/settings_editor.h"
#include "synod/balancer/v1/admin.pb.h"

namespace synod::balancer {

// What a balancer must have done to count as confirmed.
struct Expectation {
  uint64_t settings_version = 0;
  std::optional<uint64_t> routes_version = {};  // For those that use the stored routes.
  // Its report must be recent, because it is about a backend's open calls.
  std::optional<std::string> drained_backend = {};
};

v1::BalancerList DescribeBalancers(const SharedSnapshot& snapshot, const Expectation& expected);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_BALANCER_LIST_H_
