// Serves the RPCs of nodes that do not know their member ID yet: Join, Discover and AutoJoin. See
// join_call.h for the client side. These RPCs need no handshake, so they are subject to the
// limits on untrusted connections (peer_server.h).
//
// Thread safety: the calls run on the transport's event loop.
#ifndef SYNOD_SERVICES_PEERS_JOIN_SERVER_H_
#define SYNOD_SERVICES_PEERS_JOIN_SERVER_H_

#include "common/grpc/service.h"
#include "services/peers/peer_transport.h"

namespace synod::peers {

// Adds the three RPCs to `methods`. `options` must outlive `methods` and all calls.
void RegisterJoinMethods(const PeerTransportOptions& options, GrpcMethods& methods);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_JOIN_SERVER_H_
