// Encoding and decoding of Paxos messages as synod.paxos.v1.Message.
//
// The sender and receiver are not encoded, because the connection identifies them. The decoder
// treats its input as untrusted. Every decoded message satisfies the contracts in
// services/paxos/message.h, so the Paxos core needs no validation of its own.
//
// Thread safety: all functions are pure.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_CODEC_PEER_CODEC_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_CODEC_PEER_CODEC_H_

#include <cstdint>

#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "common/base/ids.h"
#include "common/net/byte_queue.h"
#include "services/paxos/message.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::peers {

// Peers with a different version are rejected, so changing it would rule out a rolling upgrade.
// Extend the protocol with fields and calls that older releases ignore or reject, and use anything
// else only from a new cluster version on (kv/model/cluster_version.h).
inline constexpr uint32_t kPeerProtocolVersion = 10;

// The only valid value of Message.group, which identifies the Paxos group. Peers reject a message
// with any other group number.
inline constexpr uint64_t kWireGroupNumber = 1;

// Encodes `message` into `out`, which must be empty. Values and commands are copied.
void EncodeMessage(const paxos::Message& message, paxos::v1::Message& out);

// Appends a serialized Envelope that holds `messages` to `out`. The result is equivalent to using
// EncodeMessage(), but the commands of a Forward are copied only once, and the value of an Accept
// is shared. `scratch` provides the memory for temporary messages. The caller must clear it between
// calls.
void AppendEnvelope(absl::Span<const paxos::Message> messages, paxos::v1::Envelope& scratch,
                    ByteQueue& out);

// Decodes `in` and moves its byte fields into the result. In the following cases, returns an
// InvalidArgument error that names the invalid field:
//   - The body is missing or of an unknown kind.
//   - The group is not kWireGroupNumber.
//   - A required slot or ballot is zero, or a ballot lacks its round or its node.
//   - A slot or a ballot's round number is 2^62 or greater.
//   - A value cannot be parsed.
//   - Slots are out of order, or a promise reports a vote at or below its `reported_above` slot.
absl::StatusOr<paxos::Message> DecodeMessage(paxos::v1::Message& in, NodeId from, NodeId to);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_CODEC_PEER_CODEC_H_
