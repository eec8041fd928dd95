// Combines the three sources of a pool's policy, weights and drains: its configuration, the shared
// overrides, and local changes (see core/overrides.h).
//
// Thread safety: the functions are pure.
#ifndef SYNOD_BALANCER_CONTROL_POOL_OVERRIDES_H_
#define SYNOD_BALANCER_CONTROL_POOL_OVERRIDES_H_

#include <string>

#include "balancer/control/control.h"
#include "balancer/control/core/view_builder.h"

namespace synod::balancer {

// Returns the shared overrides of the pool itself, or of one of its shards.
const Overrides& OverridesOf(const ControlOptions& options, absl::string_view shard = "");

// Returns the settings without any local change.
Settings OverriddenSettings(const ControlOptions& options);

// Applies the difference between two options to `desired`, and keeps its other local changes.
void ApplyOverrides(const ControlOptions& before, const ControlOptions& after,
                    DesiredState& desired);

// `knows_backends` is false if `view` may lack backends that the pool has.
Control::OperatorState DescribeOverrides(const ControlOptions& options, const DesiredState& desired,
                                         const View& view, bool knows_backends);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_POOL_OVERRIDES_H_
