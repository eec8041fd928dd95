// Outbound peer connections.
//
// Thread safety: not thread-safe. Everything runs on the event loop.
#ifndef SYNOD_SERVICES_PEERS_DIALED_CONNECTION_H_
#define SYNOD_SERVICES_PEERS_DIALED_CONNECTION_H_

#include <memory>

#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "common/http/client_connection.h"
#include "common/net/event_loop.h"
#include "common/net/socket.h"
#include "common/net/url.h"
#include "common/tls/tls_context.h"
#include "services/peers/peer_connection.h"

namespace synod::peers {

struct DialTarget {
  Url url;  // Determines whether TLS is used and which host name the certificate must match.
  SocketAddress address;  // One of the host's addresses.
};

// Starts an HTTP/2 connection to a peer port. Returns Unavailable if the connection cannot be
// started, for example if the URL is https and `tls` is null.
absl::StatusOr<std::unique_ptr<ClientConnection>> ConnectToPeerPort(
    EventLoop* loop, const DialTarget& target, TlsContext* tls,
    ClientConnection::Observer* observer);

// Connects to `peer` and runs the dialer's side of the handshake. See ConnectToPeerPort() for
// errors. The observer is not called before this function returns.
absl::StatusOr<std::unique_ptr<PeerConnection>> DialPeer(const LinkDeps& deps, NodeId peer,
                                                         const DialTarget& target,
                                                         PeerConnection::Observer* observer);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_DIALED_CONNECTION_H_
