// HTTP/2 frames as bytes, for what no library sends.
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

std::string Frame(uint8_t type, uint8_t flags, uint32_t stream, absl::string_view payload);

// A header block without compression. Names and values are shorter than 127 bytes.
std::string HeaderBlock(const std::vector<std::pair<std::string, std::string>>& headers);

// How a client begins: the preface and empty SETTINGS.
std::string ClientPreface();

// The HEADERS of a gRPC request.
std::string GrpcRequest(uint32_t stream, const std::string& path);

// DATA with one gRPC message.
std::string GrpcData(uint32_t stream, uint8_t flags, const std::string& message);

}  // namespace synod::test

#endif  // SYNOD_TESTS_SUPPORT_HTTP2_FRAME_BYTES_H_
