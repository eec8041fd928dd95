// The hello message that each member sends first on a connection, and its validation.
//
// Thread safety: the functions are pure, except that they invoke callbacks in the options.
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

// Maximum size of a message from a caller whose hello has not been accepted.
inline constexpr size_t kMaxHelloBytes = 16 << 10;

// Returns this node's hello to the member `to`.
paxos::v1::Hello MakeHello(const PeerTransportOptions& options, NodeId to);

// Returns FailedPrecondition, naming both versions, unless `version` is this node's version of the
// peer protocol.
absl::Status CheckProtocolVersion(NodeId self, uint32_t version);

// Returns FailedPrecondition unless the hello comes from a node of the same protocol version and
// cluster and is addressed to this node. Both sides of a connection run this check.
absl::Status CheckHello(const PeerTransportOptions& options, const paxos::v1::Hello& hello);

// Returns the error for rejecting a hello from an unknown peer. NotFound means that the sender has
// been removed from the cluster, and causes the sender to shut down. `configuration_version` is the
// version of this node's peer set, or nullopt while this node is starting or stopping.
absl::Status UnknownPeerError(NodeId self, std::optional<uint64_t> configuration_version,
                              const paxos::v1::Hello& hello);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_HELLO_H_
