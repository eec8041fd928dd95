// The hello that each member sends first on a connection, and the checks that it must pass.
//
// Thread-safety: pure functions, apart from the callbacks of the options that they call.
#ifndef SYNOD_SERVICES_PEERS_HELLO_H_
#define SYNOD_SERVICES_PEERS_HELLO_H_

#include <cstddef>
#include <cstdint>
#include <optional>

#include "absl/status/status.h"
#include "common/base/ids.h"
#include "services/peers/peer_transport.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::peers {

// Limit on a message from a caller whose hello has not been accepted.
inline constexpr size_t kMaxHelloBytes = 16 << 10;

// Returns this node's hello to the member `to`.
paxos::v1::Hello MakeHello(const PeerTransportOptions& options, NodeId to);

// Returns FailedPrecondition, naming both versions, unless `version` is this node's version of the
// peer protocol.
absl::Status CheckProtocolVersion(NodeId self, uint32_t version);

// Returns FailedPrecondition unless the hello comes from a node of the same protocol version and
// cluster and is addressed to this node. Both the dialer and the acceptor run this check.
absl::Status CheckHello(const PeerTransportOptions& options, const paxos::v1::Hello& hello);

// Returns the acceptor's rejection of a hello whose sender is not one of its peers. NotFound means
// that the sender has been removed, and makes it shut down. `configuration_version` is that of the
// acceptor's peers, or nullopt while it is starting or stopping.
absl::Status UnknownPeerError(NodeId self, std::optional<uint64_t> configuration_version,
                              const paxos::v1::Hello& hello);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_HELLO_H_
