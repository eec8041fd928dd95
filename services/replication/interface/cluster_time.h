// The time on which the members agree dates tokens, writes and backups. A member learns it from its
// peers shortly after it starts (node/cluster_clock.h).
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_CLUSTER_TIME_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_CLUSTER_TIME_H_

#include "absl/time/time.h"

namespace synod::cluster {

// The wall time of a cluster clock until then. It must not be stored or signed. Every token has
// expired at this time. Once a clock has returned another time, it never returns this one again.
inline constexpr absl::Time kUnknownTime = absl::InfiniteFuture();

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_CLUSTER_TIME_H_
