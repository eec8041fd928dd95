#include "tests/support/http2/frame_bytes.h"

#include <nghttp2/nghttp2.h>

#include "absl/strings/str_cat.h"

namespace synod::test {
namespace {

void AppendBigEndian(std::string& out, uint32_t value, int num_bytes) {
  for (int i = num_bytes - 1; i >= 0; --i) out += static_cast<char>(value >> (8 * i));
}

}  // namespace

std::string Frame(uint8_t type, uint8_t flags, uint32_t stream_id, absl::string_view payload) {
  std::string frame;
  AppendBigEndian(frame, static_cast<uint32_t>(payload.size()), 3);
  frame += static_cast<char>(type);
  frame += static_cast<char>(flags);
  AppendBigEndian(frame, stream_id, 4);
  return absl::StrCat(frame, payload);
}

std::string HeaderBlock(const std::vector<std::pair<std::string, std::string>>& headers) {
  std::string block;
  for (const auto& [name, value] : headers) {
    block += '\0';  // Literal field without indexing, new name (RFC 7541, section 6.2.2).
    block += static_cast<char>(name.size());
    block += name;
    block += static_cast<char>(value.size());
    block += value;
  }
  return block;
}

std::string ClientPreface() {
  return absl::StrCat(NGHTTP2_CLIENT_MAGIC, Frame(NGHTTP2_SETTINGS, 0, 0, ""));
}

std::string GrpcRequest(uint32_t stream_id, const std::string& path) {
  return Frame(NGHTTP2_HEADERS, kEndHeaders, stream_id,
               HeaderBlock({{":method", "POST"},
                            {":scheme", "http"},
                            {":path", path},
                            {":authority", "a"},
                            {"content-type", "application/grpc"},
                            {"te", "trailers"}}));
}

std::string GrpcData(uint32_t stream_id, uint8_t flags, const std::string& message) {
  std::string body(1, '\0');
  AppendBigEndian(body, static_cast<uint32_t>(message.size()), 4);
  return Frame(NGHTTP2_DATA, flags, stream_id, body + message);
}

}  // namespace synod::test
