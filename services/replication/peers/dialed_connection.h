// Outbound peer connections.
//
// Thread safety: not thread-safe. Everything runs on the event loop.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_DIALED_CONNECTION_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_DIALED_CONNECTION_H_

#include <memory>

#include "common/base/ids.h"
#include "common/http/client_connection.h"
#include "common/net/dialer.h"
#include "common/net/transport.h"
#include "common/net/url.h"
#include "common/tls/tls_context.h"
#include "services/replication/peers/peer_connection.h"

namespace synod::peers {

// Returns the options for dialing the peer port at `url`. `tls` is used only for an https URL. If
// the URL is https and `tls` is null, every connection attempt fails with Unavailable.
DialerOptions PeerPortDialerOptions(const Url& url, TlsContext* tls);

// Returns the HTTP/2 settings for a connection to a peer port.
ClientConnectionOptions PeerPortConnectionOptions();

// A transport that is connecting to the peer port at `url`.
struct DialedTransport {
  Url url;
  std::unique_ptr<Transport> transport;
};

// Starts the client side of the handshake with `peer`. The observer is not called before this
// function returns.
std::unique_ptr<PeerConnection> StartDialedConnection(const LinkDeps& deps, NodeId peer,
                                                      DialedTransport dialed,
                                                      PeerConnection::Observer* observer);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_DIALED_CONNECTION_H_
