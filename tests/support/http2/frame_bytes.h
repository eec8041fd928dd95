// Encodes raw HTTP/2 frames, so that tests can send sequences that no library would produce.
#ifndef SYNOD_TESTS_SUPPORT_HTTP2_FRAME_BYTES_H_
#define SYNOD_TESTS_SUPPORT_HTTP2_FRAME_BYTES_H_

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod::test {

inline constexpr uint8_t kEndStream = 1;
inline constexpr uint8_t kEndHeaders = 4;

std::string Frame(uint8_t type, uint8_t flags, uint32_t stream_id, absl::string_view payload);

// Returns an uncompressed header block. Names and values must be shorter than 127 bytes.
std::string HeaderBlock(const std::vector<std::pair<std::string, std::string>>& headers);

// Returns the client connection preface, including an empty SETTINGS frame.
std::string ClientPreface();

// Returns the HEADERS frame of a gRPC request.
std::string GrpcRequest(uint32_t stream_id, const std::string& path);

// Returns a DATA frame that contains one gRPC message.
std::string GrpcData(uint32_t stream_id, uint8_t flags, const std::string& message);

}  // namespace synod::test

#endif  // SYNOD_TESTS_SUPPORT_HTTP2_FRAME_BYTES_H_
