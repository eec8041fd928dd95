// Builds and validates the hello message. It is the first message that each side sends on a peer
// connection.
//
// Thread safety: the functions are pure, except that they invoke the callbacks in `options`.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_HELLO_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_HELLO_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "common/base/ids.h"
#include "services/replication/peers/peer_admission.h"
#include "services/replication/peers/peer_transport.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::peers {

// Maximum size of a message from a peer until that peer's hello has been accepted.
inline constexpr size_t kMaxHelloBytes = 16 << 10;

// Returns the hello that this node sends to the member `to`.
paxos::v1::Hello MakeHello(const PeerTransportOptions& options, NodeId to);

// Returns FailedPrecondition if `version` differs from this node's peer protocol version. The error
// message includes both versions.
absl::Status CheckProtocolVersion(const PeerTransportOptions& options, uint32_t version);

// Returns FailedPrecondition if this node's cluster version is above `max_version`, which
// is the max_cluster_version field of a hello or a join request.
absl::Status CheckClusterVersion(const PeerTransportOptions& options,
                                 kv::ClusterVersion max_version);

// Returns the metadata that the sender of `hello` has announced.
cluster::PeerMetadata MetadataOf(const paxos::v1::Hello& hello);

// Returns FailedPrecondition if the sender uses another protocol version, belongs to another
// cluster or does not support the cluster version, or if the hello is addressed to another node.
// Both sides of a connection run this check.
absl::Status CheckHello(const PeerTransportOptions& options, const paxos::v1::Hello& hello);

// Asks `admission` whether the sender of `hello`, which has passed CheckHello(), may connect. If
// not, returns the error to send in response. NotFound tells the sender that it has been removed
// from the cluster, and the sender then shuts down.
absl::Status AdmitSender(const PeerTransportOptions& options, const paxos::v1::Hello& hello,
                         PeerAdmission& admission);

// Returns the name of the sender for use in error messages, or its ID if it has sent no name.
std::string SenderName(const paxos::v1::Hello& hello);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_HELLO_H_
