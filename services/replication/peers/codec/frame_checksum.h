// Protects the gRPC messages between members against damage in transit.
//
// Each message begins with the fixed64 protobuf field 80.
// The field holds two little-endian 32-bit numbers: the length of the whole message, and the XXH3
// hash of the remaining fields plus the message's index in its stream. The length exposes a damaged
// gRPC prefix before the message is complete. The index exposes a lost message.
//
// Thread safety: the functions are pure.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_CODEC_FRAME_CHECKSUM_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_CODEC_FRAME_CHECKSUM_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/grpc/message_reader.h"
#include "common/net/byte_queue.h"

namespace synod::peers {

// The size of the gRPC prefix and the checksum field.
inline constexpr size_t kFrameHeaderBytes = kGrpcPrefixBytes + 10;

// Returns kFrameHeaderBytes placeholder bytes followed by the serialized `message`.
std::string UnsealedFrame(const google::protobuf::MessageLite& message);

// Fills in the first kFrameHeaderBytes of `frame`, which follows `index` others on its stream.
std::string SealFrame(std::string frame, uint32_t index = 0);

// Like SealFrame(), for serialized fields without the placeholder.
ByteQueue SealFields(ByteQueue fields, uint32_t index);

// The error for a failed verification. It is Unavailable, because a retry may succeed.
inline absl::Status DamagedMessageError() {
  return absl::UnavailableError("checksum mismatch in a peer message; check the network hardware");
}

// Returns whether `message`, which follows `index` others on its stream, matches its checksum.
bool IsIntactMessage(absl::string_view message, uint32_t index = 0);

// Returns false if the start of an incomplete frame, including its gRPC prefix, is damaged.
bool HasIntactStart(absl::string_view partial_frame);

// Verifies the first message of a caller whose protocol version is not known yet. Returns
// DamagedMessageError(), or FailedPrecondition if the caller sends no checksums at all.
absl::Status VerifyFirstMessage(absl::string_view message);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_CODEC_FRAME_CHECKSUM_H_
