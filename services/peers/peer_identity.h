// What a member sends to a peer so that both can verify that they belong to the same cluster.
// node::ClusterIdentity makes the decision; the transport only carries the values.
#ifndef SYNOD_SERVICES_PEERS_PEER_IDENTITY_H_
#define SYNOD_SERVICES_PEERS_PEER_IDENTITY_H_

#include <cstdint>

#include "common/base/cluster_uuid.h"

namespace synod::peers {

struct PeerIdentity {
  // Nil until the sender has learned it.
  ClusterUuid cluster_uuid = {};
  // The incarnation of the sender's log (paxos/incarnations.h).
  uint64_t incarnation = 0;
  // The incarnation under which the sender's cluster lists the receiver, or 0 if there is none.
  uint64_t receiver_incarnation = 0;
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_PEER_IDENTITY_H_
