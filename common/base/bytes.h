// Encoding of little-endian fixed-width integers and length-prefixed strings. Synod uses this
// encoding for all data that it stores or hashes. Messages between processes use protobuf.
#ifndef SYNOD_COMMON_BASE_BYTES_H_
#define SYNOD_COMMON_BASE_BYTES_H_

#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>

#include "absl/strings/string_view.h"

namespace synod {

static_assert(std::endian::native == std::endian::little,
              "AppendFixed and ByteReader assume a little-endian machine");

// In both functions, `out` is a std::string or a ByteBuffer (byte_buffer.h).
template <std::unsigned_integral T>
inline void AppendFixed(auto& out, T value) {
  out.append(reinterpret_cast<const char*>(&value), sizeof value);
}

// Appends a 32-bit length followed by the bytes.
inline void AppendBytes(auto& out, absl::string_view bytes) {
  AppendFixed(out, static_cast<uint32_t>(bytes.size()));
  out.append(bytes.data(), bytes.size());
}

// Decodes the output of the functions above. Reading past the end of the input returns zero or ""
// and makes ok() permanently false. A decoder therefore only needs to check ok() after its last
// read. Returned views point into the input.
class ByteReader {
 public:
  explicit ByteReader(absl::string_view input) : remaining_(input) {}

  template <std::unsigned_integral T>
  T ReadFixed() {
    T value = 0;
    if (!CheckAvailable(sizeof value)) return 0;
    std::memcpy(&value, remaining_.data(), sizeof value);
    remaining_.remove_prefix(sizeof value);
    return value;
  }

  absl::string_view ReadBytes() {
    const auto size = ReadFixed<uint32_t>();
    if (!CheckAvailable(size)) return {};
    const absl::string_view bytes(remaining_.data(), size);
    remaining_.remove_prefix(size);
    return bytes;
  }

  bool ok() const { return ok_; }
  // Returns true if all reads succeeded and the input is fully consumed.
  bool done() const { return ok_ && remaining_.empty(); }
  absl::string_view remaining() const { return remaining_; }

 private:
  bool CheckAvailable(size_t size) {
    ok_ = ok_ && remaining_.size() >= size;
    return ok_;
  }

  absl::string_view remaining_;
  bool ok_ = true;
};

// Big-endian numbers are for keys that must sort numerically, and for the formats of etcd and gRPC.
template <std::unsigned_integral T>
void AppendBigEndian(auto& out, T value) {
  AppendFixed(out, std::byteswap(value));
}

// Precondition: `bytes` has at least sizeof(T) bytes.
template <std::unsigned_integral T>
T ReadBigEndian(absl::string_view bytes) {
  T value = 0;
  std::memcpy(&value, bytes.data(), sizeof value);
  return std::byteswap(value);
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_BYTES_H_
