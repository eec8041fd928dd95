#include "common/grpc/message_reader.h"

#include <google/protobuf/message_lite.h>
#include <zlib.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <tuple>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"

namespace synod {
namespace {

size_t ParseMessageLength(absl::string_view prefix) {
  return ReadBigEndian<uint32_t>(prefix.substr(1));
}

// The wording is that of gRPC for Go, which etcd uses.
constexpr absl::string_view kTooLargePrefix = "grpc: received message larger than max (";

// Decompresses gzip or zlib data. The format is detected from the header.
absl::Status Decompress(absl::string_view compressed, size_t max_bytes, std::string& out) {
  z_stream stream{};
  constexpr int kWindowBits = 15;
  constexpr int kAutoDetectHeader = 32;
  SYNOD_CHECK(inflateInit2(&stream, kWindowBits + kAutoDetectHeader) == Z_OK);
  const auto cleanup = absl::MakeCleanup([&stream] { inflateEnd(&stream); });
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(compressed.data()));
  stream.avail_in = static_cast<uInt>(compressed.size());
  std::array<char, 16 << 10> chunk;
  int result = Z_OK;
  while (result == Z_OK) {
    stream.next_out = reinterpret_cast<Bytef*>(chunk.data());
    stream.avail_out = chunk.size();
    result = inflate(&stream, Z_NO_FLUSH);
    out.append(chunk.data(), chunk.size() - stream.avail_out);
    if (out.size() > max_bytes) return MessageTooLargeError(out.size(), max_bytes);
  }
  if (result == Z_STREAM_END && stream.avail_in == 0) return absl::OkStatus();
  return absl::InvalidArgumentError("synod: failed to decompress the request");
}

}  // namespace

void AddGrpcPrefix(size_t message_bytes, std::string& out) {
  out.push_back('\0');
  for (const int shift : {24, 16, 8, 0}) out.push_back(static_cast<char>(message_bytes >> shift));
}

std::string FrameMessage(absl::string_view message) {
  std::string frame;
  AddGrpcPrefix(message.size(), frame);
  frame.append(message.data(), message.size());
  return frame;
}

absl::Status MessageTooLargeError(size_t bytes, size_t max_bytes) {
  return absl::ResourceExhaustedError(
      absl::StrCat(kTooLargePrefix, bytes, " vs. ", max_bytes, ")"));
}

bool IsMessageTooLarge(const absl::Status& status) {
  return absl::StartsWith(status.message(), kTooLargePrefix);
}

std::string GrpcFrame(const google::protobuf::MessageLite& message) {
  return GrpcFrame(message, std::string(kGrpcPrefixBytes, '\0'));
}

std::string GrpcFrame(const google::protobuf::MessageLite& message, std::string encoded_fields) {
  const size_t size = encoded_fields.size();
  encoded_fields.resize(size + message.ByteSizeLong());
  std::ignore = message.SerializeWithCachedSizesToArray(
      reinterpret_cast<uint8_t*>(encoded_fields.data() + size));
  std::string prefix;
  AddGrpcPrefix(encoded_fields.size() - kGrpcPrefixBytes, prefix);
  std::copy(prefix.begin(), prefix.end(), encoded_fields.begin());
  return encoded_fields;
}

bool GrpcMessageReader::SetEncoding(absl::string_view encoding) {
  compression_enabled_ = encoding == "gzip" || encoding == "deflate";
  return compression_enabled_ || encoding.empty() || encoding == "identity";
}

size_t GrpcMessageReader::announced_bytes() const {
  return partial_message_.size() < kGrpcPrefixBytes ? 0 : ParseMessageLength(partial_message_);
}

// Appends `bytes` to a partially received frame of `frame_bytes` bytes. The capacity grows in steps
// that end exactly at `frame_bytes`, so no capacity is wasted on a complete frame.
void GrpcMessageReader::AppendToFrame(absl::string_view bytes, size_t frame_bytes) {
  constexpr size_t kGrowthFactor = 2;
  constexpr size_t kMaxTrustedBytes = 8 << 20;  // Even a trusted length may have been damaged.
  const size_t needed = partial_message_.size() + bytes.size();
  if (needed > partial_message_.capacity()) {
    const size_t min_capacity =
        trusts_sender_ ? std::max(needed, kMaxTrustedBytes / kGrowthFactor) : needed;
    size_t capacity = frame_bytes;
    while (capacity / kGrowthFactor >= min_capacity) capacity /= kGrowthFactor;
    partial_message_.reserve(capacity);
  }
  partial_message_.append(bytes.data(), bytes.size());
}

absl::Status GrpcMessageReader::Read(absl::string_view bytes,
                                     absl::FunctionRef<void(absl::string_view)> on_message) {
  while (!bytes.empty()) {
    const bool input_starts_with_prefix =
        partial_message_.empty() && bytes.size() >= kGrpcPrefixBytes;
    if (!input_starts_with_prefix && partial_message_.size() < kGrpcPrefixBytes) {
      const size_t n = std::min(kGrpcPrefixBytes - partial_message_.size(), bytes.size());
      partial_message_.append(bytes.data(), n);
      bytes.remove_prefix(n);
      if (partial_message_.size() < kGrpcPrefixBytes) break;
    }
    const size_t size = ParseMessageLength(input_starts_with_prefix ? bytes : partial_message_);
    if (size > max_message_bytes_) return MessageTooLargeError(size, max_message_bytes_);
    const size_t missing_bytes = kGrpcPrefixBytes + size - partial_message_.size();
    if (bytes.size() < missing_bytes) {
      AppendToFrame(bytes, kGrpcPrefixBytes + size);
      break;
    }
    // Usually the whole message is in `bytes`, so it does not have to be copied.
    absl::string_view frame = bytes.substr(0, missing_bytes);
    if (!partial_message_.empty()) {
      AppendToFrame(frame, kGrpcPrefixBytes + size);
      frame = partial_message_;
    }
    bytes.remove_prefix(missing_bytes);
    RETURN_IF_ERROR(Deliver(frame, on_message));
    std::string().swap(partial_message_);
  }
  return absl::OkStatus();
}

absl::Status GrpcMessageReader::Deliver(absl::string_view frame,
                                        absl::FunctionRef<void(absl::string_view)> on_message) {
  current_frame_ = frame;
  const char compressed_flag = frame.front();
  const absl::string_view message = frame.substr(kGrpcPrefixBytes);
  if (compressed_flag == 0) {
    on_message(message);
    return absl::OkStatus();
  }
  if (compressed_flag != 1 || !compression_enabled_) {
    return absl::InvalidArgumentError(
        "synod: invalid compressed flag, or compressed message without grpc-encoding");
  }
  if (decompressed_bytes_ > max_message_bytes_ + max_compression_ratio_ * compressed_bytes_) {
    return absl::ResourceExhaustedError(
        absl::StrCat("synod: compression ratio of this stream exceeds ", max_compression_ratio_,
                     ":1; disable compression"));
  }
  std::string decompressed;
  const absl::Status status = Decompress(message, max_message_bytes_, decompressed);
  compressed_bytes_ += message.size();
  decompressed_bytes_ += decompressed.size();
  if (status.ok()) on_message(decompressed);
  return status;
}

}  // namespace synod
