// Translates between a balancer's pools and the settings that it shares with other balancers
// (protos/synod/cluster/v1/balancers.proto).
//
// Thread safety: the functions are stateless.
#ifndef SYNOD_BALANCER_CONTROL_SHARED_OVERRIDES_H_
#define SYNOD_BALANCER_CONTROL_SHARED_OVERRIDES_H_

#include <string>

#include "absl/strings/string_view.h"
#include "balancer/control/control.h"
#include "synod/cluster/v1/balancers.pb.h"

namespace synod::balancer {

// The name of the cluster that keeps the settings, which no pool can have.
inline constexpr char kSharedStoreName[] = "(store)";

// Both functions replace the name of that cluster's pool in `pool`, which may be POOL/SHARD.
std::string ToSharedName(absl::string_view pool, absl::string_view store_pool);
std::string FromSharedName(absl::string_view pool, absl::string_view store_pool);

// Returns false if the balancer has been configured with another value since the override was set.
bool IsInEffect(const cluster::v1::Override& override, const std::string& configured);

// Returns the overrides that apply to the pool `shared_name` and to its shards. Those that this
// release does not understand are left out.
OverridesByShard SelectOverrides(const cluster::v1::SharedSettings& settings,
                                 const std::string& shared_name, const ControlOptions& configured);

// Adds the pool and its shards to `report`.
void ReportPool(const Control& control, const std::string& shared_name, const Settings& configured,
                cluster::v1::BalancerReport& report);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_SHARED_OVERRIDES_H_
