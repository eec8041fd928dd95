// Serves the peer port: runs the acceptor's side of the handshake, and responds to joining nodes.
//
// Anyone who can connect may be hostile until a hello has been accepted. Until then a connection
// has a few streams, messages of kMaxHelloBytes and kHandshakeTimeout to live.
//
// Thread-safety: the server runs on one event loop, where all callbacks are called.
#ifndef SYNOD_SERVICES_PEERS_PEER_SERVER_H_
#define SYNOD_SERVICES_PEERS_PEER_SERVER_H_

#include <functional>
#include <memory>

#include "absl/status/statusor.h"
#include "common/http/server/server_connection.h"
#include "common/http/server/server_options.h"
#include "services/peers/peer_connection.h"
#include "services/peers/peer_link.h"
#include "services/peers/peer_transport.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::peers {

// Returns the link to the sender of a hello that has passed CheckHello, or the rejection.
using FindLink = std::function<absl::StatusOr<PeerLink*>(const paxos::v1::Hello& hello)>;

// Returns the options of the HTTP server for the peer port.
HttpServerOptions PeerServerOptions(const PeerTransportOptions& options);

// Returns the service of that server. It must outlive the connections that it passes to links.
std::unique_ptr<HttpService> MakePeerServer(const LinkDeps& deps, FindLink find_link);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_PEER_SERVER_H_
