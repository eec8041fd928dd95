#include "services/replication/peers/codec/frame_checksum.h"

#include <cstring>
#include <utility>

#include "absl/strings/match.h"
#include "common/base/bytes.h"
#include "common/base/xxh3.h"

namespace synod::peers {
namespace {

constexpr absl::string_view kTag = "\x81\x05";  // Field 80, wire type 1.
constexpr size_t kFieldBytes = kFrameHeaderBytes - kGrpcPrefixBytes;

uint64_t MakeField(uint64_t hash, uint32_t index, size_t message_bytes) {
  return ((hash + index) << 32) | message_bytes;
}

uint64_t ComputeField(absl::string_view message, uint32_t index) {
  return MakeField(Xxh3(message.substr(kFieldBytes)), index, message.size());
}

std::string FrameHeader(size_t message_bytes, uint64_t field) {
  std::string header;
  AddGrpcPrefix(message_bytes, header);
  header.append(kTag.data(), kTag.size());
  AppendFixed(header, field);
  return header;
}

uint64_t ReadField(absl::string_view message) {
  uint64_t field;
  std::memcpy(&field, message.data() + kTag.size(), sizeof field);
  return field;
}

bool HasMatchingField(absl::string_view message, uint32_t index) {
  return message.size() >= kFieldBytes && ReadField(message) == ComputeField(message, index);
}

}  // namespace

std::string UnsealedFrame(const google::protobuf::MessageLite& message) {
  return GrpcFrame(message, std::string(kFrameHeaderBytes, '\0'));
}

std::string SealFrame(std::string frame, uint32_t index) {
  const absl::string_view message = absl::string_view(frame).substr(kGrpcPrefixBytes);
  frame.replace(0, kFrameHeaderBytes, FrameHeader(message.size(), ComputeField(message, index)));
  return frame;
}

ByteQueue SealFields(ByteQueue fields, uint32_t index) {
  uint64_t hash = 0;
  if (fields.has_slices()) {
    Xxh3Stream stream;
    fields.VisitPieces([&stream](absl::string_view piece) {
      stream.Add(piece);
      return true;
    });
    hash = stream.Digest();
  } else {
    hash = Xxh3(fields.Flatten());
  }
  const size_t message_bytes = kFieldBytes + fields.size();
  ByteQueue frame;
  frame.Append(FrameHeader(message_bytes, MakeField(hash, index, message_bytes)));
  frame.Append(std::move(fields));
  return frame;
}

bool IsIntactMessage(absl::string_view message, uint32_t index) {
  return absl::StartsWith(message, kTag) && HasMatchingField(message, index);
}

bool HasIntactStart(absl::string_view partial_frame) {
  return partial_frame.size() < kFrameHeaderBytes ||
         ReadBigEndian<uint32_t>(partial_frame.substr(1)) ==
             static_cast<uint32_t>(ReadField(partial_frame.substr(kGrpcPrefixBytes)));
}

absl::Status VerifyFirstMessage(absl::string_view message) {
  if (IsIntactMessage(message)) return absl::OkStatus();
  // A flipped bit changes either the tag or the checksum, but not both.
  if (absl::StartsWith(message, kTag) || HasMatchingField(message, /*index=*/0))
    return DamagedMessageError();
  return absl::FailedPreconditionError(
      "peer protocol mismatch: the caller sends no checksums; Synod 1.x cannot share a cluster "
      "with later releases (see docs/operating/upgrade.md)");
}

}  // namespace synod::peers
