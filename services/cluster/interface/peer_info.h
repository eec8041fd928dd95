// The identity that members exchange to verify that they belong to the same cluster.
// ClusterIdentity performs the check. The transport only carries the values.
#ifndef SYNOD_SERVICES_CLUSTER_INTERFACE_PEER_INFO_H_
#define SYNOD_SERVICES_CLUSTER_INTERFACE_PEER_INFO_H_

#include <cstdint>

#include "common/base/cluster_uuid.h"

namespace synod::cluster {

struct PeerIdentity {
  // Nil until the sender knows the UUID.
  ClusterUuid cluster_uuid = {};
  // The incarnation of the sender's log (paxos/incarnations.h).
  uint64_t incarnation = 0;
  // The receiver's incarnation as recorded by the sender's cluster, or 0 if there is none.
  uint64_t receiver_incarnation = 0;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_INTERFACE_PEER_INFO_H_
