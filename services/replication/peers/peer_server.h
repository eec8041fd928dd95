// Serves the peer port. Runs the server side of the handshake and responds to joining nodes.
//
// A connection is untrusted until its Hello message has been accepted. An untrusted connection may
// open only a few streams, may send messages of at most kMaxHelloBytes, and is closed after
// kHandshakeTimeout.
//
// Thread safety: the server and all of its callbacks run on one event loop.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_PEER_SERVER_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_PEER_SERVER_H_

#include <functional>
#include <memory>

#include "absl/status/statusor.h"
#include "common/http/server/server_connection.h"
#include "common/http/server/server_options.h"
#include "services/replication/peers/peer_connection.h"
#include "services/replication/peers/peer_link.h"
#include "services/replication/peers/peer_transport.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::peers {

// Returns the PeerLink (see peer_link.h) for the sender of `hello`, or an error to reject the
// connection. The message has already passed CheckHello().
using LinkFinder = std::function<absl::StatusOr<PeerLink*>(const paxos::v1::Hello& hello)>;

// Returns the options of the HTTP server for the peer port.
HttpServerOptions PeerServerOptions(const PeerTransportOptions& options);

// Returns the HTTP service for the peer port. The service hands each accepted connection to a
// PeerLink. The service must outlive those connections.
std::unique_ptr<HttpService> MakePeerServer(const LinkDeps& deps, LinkFinder find_link);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_PEER_SERVER_H_
