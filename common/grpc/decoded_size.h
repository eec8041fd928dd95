// Estimates the memory that a protobuf message takes once parsed, without parsing it. Two bytes on
// the wire can expand to an object of more than 100 bytes, so the wire size is not a useful bound.
//
// Thread safety: pure function.
#ifndef SYNOD_COMMON_GRPC_DECODED_SIZE_H_
#define SYNOD_COMMON_GRPC_DECODED_SIZE_H_

#include <cstddef>
#include <optional>

#include "absl/strings/string_view.h"

namespace google::protobuf {
class Descriptor;
}

namespace synod {

// Bytes that DecodingOverhead() charges for each field, known or unknown.
inline constexpr size_t kFieldOverheadBytes = 64;

// Returns an upper estimate of the bytes that parsing `wire` as `type` allocates in addition to
// wire.size(). Stops as soon as the estimate exceeds `limit` and returns that estimate. Returns
// nullopt if the message is malformed or nested more deeply than the protobuf parser allows.
std::optional<size_t> DecodingOverhead(const google::protobuf::Descriptor& type,
                                       absl::string_view wire, size_t limit);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_DECODED_SIZE_H_
