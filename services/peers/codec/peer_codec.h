// Paxos messages to and from their wire form, synod.paxos.v1.Message.
//
// The sender and the receiver of a message are properties of the stream it travels on and are not
// part of its bytes. Decoding trusts nothing: whatever it accepts keeps the contracts of
// services/paxos/message.h, so that the core need not look twice.
//
// Thread-safety: pure functions.
#ifndef SYNOD_SERVICES_PEERS_CODEC_PEER_CODEC_H_
#define SYNOD_SERVICES_PEERS_CODEC_PEER_CODEC_H_

#include <cstdint>

#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "services/paxos/message.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::peers {

// Raised when the meaning of a message changes, and when a new kind of message or a new format of
// commands (kv/command.h) comes: replicas that read one log differently must not form one cluster.
// Peers of another version are refused (docs/operations.md, "Rolling restart").
inline constexpr uint32_t kPeerProtocolVersion = 8;

// Fills `out`, which must be empty; the bytes of values and commands are copied.
void EncodeMessage(const paxos::Message& message, paxos::v1::Message& out);

// InvalidArgument, naming the field, when `in` is no message a correct peer could send: no or an
// unknown body, a zero group, slot or ballot where one is needed, half a ballot, slots
// and rounds at or above 2^62, bytes that are no Value, slots out of order or, in a promise, not
// above its watermark. Moves the byte fields out of `in`.
absl::StatusOr<paxos::Message> DecodeMessage(paxos::v1::Message& in, NodeId from, NodeId to);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_CODEC_PEER_CODEC_H_
