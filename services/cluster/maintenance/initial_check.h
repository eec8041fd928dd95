// The corruption check that a member runs before it serves clients (etcd's InitialCorruptCheck
// feature gate). See corruption_checker.h for the periodic check and for how hashes are compared.
//
// Thread safety: RunInitialCheck() is thread-safe. It blocks while the members hash their stores.
#ifndef SYNOD_SERVICES_CLUSTER_MAINTENANCE_INITIAL_CHECK_H_
#define SYNOD_SERVICES_CLUSTER_MAINTENANCE_INITIAL_CHECK_H_

#include <functional>

#include "absl/status/status.h"
#include "common/log/logger.h"
#include "services/cluster/interface/backend.h"
#include "services/cluster/interface/peer_client.h"

namespace synod::cluster {

// Compares this member's store with those of the other voters, one voter at a time, until a
// majority agrees with it. As in etcd, a voter that cannot provide a comparable hash is skipped, so
// a member can start without a quorum. Errors:
//   DataLoss   The hashes differ and no majority agrees with this member, or the store is
//              unreadable.
//   Cancelled  `is_cancelled` returned true.
absl::Status RunInitialCheck(Backend& backend, PeerClient& peers, Logger& logger,
                             const std::function<bool()>& is_cancelled);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_MAINTENANCE_INITIAL_CHECK_H_
