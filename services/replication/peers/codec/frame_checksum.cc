#include "services/replication/peers/codec/frame_checksum.h"

#include <cstring>

#include "absl/strings/match.h"
#include "common/base/bytes.h"
#include "common/base/xxh3.h"

namespace synod::peers {
namespace {

constexpr absl::string_view kTag = "\x81\x05";  // Field 80, wire type 1.
constexpr size_t kFieldBytes = kFrameHeaderBytes - kGrpcPrefixBytes;

uint64_t ComputeField(absl::string_view message, uint32_t index) {
  const uint64_t hash = Xxh3({message.data() + kFieldBytes, message.size() - kFieldBytes});
  return ((hash + index) << 32) | message.size();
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
  const uint64_t field = ComputeField(message, index);
  char* out = frame.data();
  *out++ = 0;  // Not compressed.
  for (const int shift : {24, 16, 8, 0}) *out++ = static_cast<char>(message.size() >> shift);
  std::memcpy(out, kTag.data(), kTag.size());
  std::memcpy(out + kTag.size(), &field, sizeof field);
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
