// Replaces the stored routes in three steps. The routes are first stored as a proposal, which every
// running balancer validates against its own TLS profiles and backends. Unless one rejects them,
// they then become the next version, and the balancers apply that.
//
// Thread safety: blocks for several seconds, and may run on any thread.
#ifndef SYNOD_BALANCER_ADMIN_ROUTES_UPDATE_H_
#define SYNOD_BALANCER_ADMIN_ROUTES_UPDATE_H_

#include "absl/status/statusor.h"
#include "balancer/admin/settings_editor.h"
#include "synod/balancer/v1/admin.pb.h"

namespace synod::balancer {

// Fails like ApplyRoutes in admin.proto. `current` has the newest routes. Precondition: the editor
// has no local reason.
absl::StatusOr<v1::BalancerList> UpdateRoutes(SettingsEditor& editor, SettingsTarget& own,
                                              const v1::ApplyRoutesRequest& request,
                                              const cluster::v1::GetRoutesResponse& current);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_ROUTES_UPDATE_H_
