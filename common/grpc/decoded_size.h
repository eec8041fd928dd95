// Estimates how much memory a serialized protobuf message would use if it were parsed. Two bytes on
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

// Number of bytes that DecodingOverhead() adds for each field, known or unknown.
inline constexpr size_t kFieldOverheadBytes = 64;

// Returns a conservative estimate of the memory needed to parse `wire` as `type`, minus
// wire.size(). Returns early, with a partial estimate, as soon as the estimate exceeds `limit`.
// Returns nullopt if the message is malformed or nested more deeply than the protobuf parser
// allows.
std::optional<size_t> DecodingOverhead(const google::protobuf::Descriptor& type,
                                       absl::string_view wire, size_t limit);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_DECODED_SIZE_H_
