#include "common/http/header_field_limiter.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <cstdint>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"

namespace synod {
namespace {

// The default of SETTINGS_MAX_FRAME_SIZE, which Synod never raises.
constexpr size_t kMaxFramePayloadBytes = 16 << 10;

// A sender fills all frames of a section but the last, so it has no need for many small ones.
constexpr size_t kSmallFrameBytes = 1 << 10;
constexpr int kMaxSmallFrames = 8;

// The HPACK encoding of the length kFieldLimitBytes, for a string without Huffman coding.
constexpr absl::string_view kLimitLengthPrefix = "\x7f\x81\xff\x03";
static_assert(kFieldLimitBytes == 0x7f + 0x01 + (0x7f << 7) + (0x03 << 14));

// Appends a frame for the stream with the encoded ID `stream`.
void AppendHeaderFrame(uint8_t type, uint8_t flags, absl::string_view stream,
                       absl::string_view payload, std::string& output) {
  AppendBigEndian(output, static_cast<uint32_t>(payload.size() << 8 | type));
  output.push_back(static_cast<char>(flags));
  absl::StrAppend(&output, stream, payload);
}

}  // namespace

std::string DescribeHeaderLimit(size_t max_header_bytes) {
  if (max_header_bytes <= kFieldLimitBytes) return absl::StrCat(max_header_bytes, " bytes");
  return absl::StrCat(max_header_bytes, " bytes in total, or ", kFieldLimitBytes - 1,
                      " bytes in one field");
}

HeaderFieldLimiter::HeaderFieldLimiter(bool is_server)
    : passing_bytes_(is_server ? NGHTTP2_CLIENT_MAGIC_LEN : 0) {}

absl::string_view HeaderFieldLimiter::Filter(absl::string_view input, std::string& storage) {
  if (!held_.empty()) {
    storage = std::exchange(held_, {});
    input = storage.append(input.data(), input.size());
  }

  std::string output;
  size_t consumed = 0;  // `output` replaces the input before this offset.
  size_t offset = 0;
  while (true) {
    const size_t passed = std::min(passing_bytes_, input.size() - offset);
    passing_bytes_ -= passed;
    offset += passed;
    const absl::string_view rest = input.substr(offset);
    if (rest.size() < kFrameHeaderBytes) break;

    const size_t length = ReadBigEndian<uint32_t>(rest) >> 8;
    const bool is_part_of_section =
        rest[3] == NGHTTP2_CONTINUATION ||
        (rest[3] == NGHTTP2_HEADERS && (rest[4] & NGHTTP2_FLAG_END_HEADERS) == 0);
    // nghttp2 rejects a frame that is too long.
    if (!is_part_of_section || length > kMaxFramePayloadBytes) {
      passing_bytes_ = kFrameHeaderBytes + length;
      continue;
    }
    if (rest.size() < kFrameHeaderBytes + length) break;
    absl::StrAppend(&output, input.substr(consumed, offset - consumed));
    RewriteFrame(rest.substr(0, kFrameHeaderBytes + length), output);
    consumed = offset += kFrameHeaderBytes + length;
  }

  if (offset < input.size()) held_ = std::string(input.substr(offset));
  if (consumed == 0) return input.substr(0, offset);
  absl::StrAppend(&output, input.substr(consumed, offset - consumed));
  storage = std::move(output);
  return storage;
}

void HeaderFieldLimiter::RewriteFrame(absl::string_view frame, std::string& output) {
  const auto type = static_cast<uint8_t>(frame[3]);
  const auto flags = static_cast<uint8_t>(frame[4]);
  const absl::string_view stream = frame.substr(5, 4);
  const absl::string_view payload = frame.substr(kFrameHeaderBytes);

  // In a HEADERS frame, other fields surround the fragment (RFC 9113, section 6.2).
  size_t leading_bytes = 0;
  size_t padding_bytes = 0;
  if (type == NGHTTP2_HEADERS) {
    position_ = {};
    if ((flags & NGHTTP2_FLAG_PADDED) != 0 && !payload.empty()) {
      leading_bytes = 1;
      padding_bytes = static_cast<uint8_t>(payload[0]);
    }
    if ((flags & NGHTTP2_FLAG_PRIORITY) != 0) leading_bytes += 5;
  } else if (payload.size() < kSmallFrameBytes && ++position_.small_frames > kMaxSmallFrames) {
    is_flooded_ = true;
  }
  // nghttp2 rejects such a frame.
  if (leading_bytes + padding_bytes > payload.size()) return absl::StrAppend(&output, frame);

  const size_t fragment_bytes = payload.size() - leading_bytes - padding_bytes;
  std::string rewritten(payload.substr(0, leading_bytes));
  RewriteFragment(payload.substr(leading_bytes, fragment_bytes), rewritten);
  rewritten.append(padding_bytes, '\0');

  // A CONTINUATION frame grows if it completes a length that began in the previous frame.
  absl::string_view rest = rewritten;
  if (rest.size() > kMaxFramePayloadBytes) {
    AppendHeaderFrame(type, NGHTTP2_FLAG_NONE, stream, rest.substr(0, kMaxFramePayloadBytes),
                      output);
    rest.remove_prefix(kMaxFramePayloadBytes);
  }
  AppendHeaderFrame(type, flags, stream, rest, output);
}

void HeaderFieldLimiter::RewriteFragment(absl::string_view fragment, std::string& output) {
  while (!fragment.empty()) {
    const auto byte = static_cast<unsigned char>(fragment.front());
    size_t used = 1;
    if (position_.bytes_to_keep > 0) {
      used = std::min(position_.bytes_to_keep, fragment.size());
      position_.bytes_to_keep -= used;
      output.append(fragment.data(), used);
    } else if (position_.bytes_to_drop > 0) {
      used = std::min(position_.bytes_to_drop, fragment.size());
      position_.bytes_to_drop -= used;
    } else if (position_.is_in_index) {
      position_.is_in_index = (byte & 0x80) != 0;
      output.push_back(fragment.front());
    } else if (position_.remaining_strings == 0) {
      BeginField(byte);
      output.push_back(fragment.front());
    } else {
      ContinueLength(byte, output);
    }
    fragment.remove_prefix(used);
  }
}

void HeaderFieldLimiter::BeginField(unsigned char first_byte) {
  const bool is_indexed = first_byte >= 0x80;
  const bool is_added_to_table = (first_byte & 0xc0) == 0x40;
  const bool is_size_update = (first_byte & 0xe0) == 0x20;
  const unsigned mask = is_indexed ? 0x7f : is_added_to_table ? 0x3f : is_size_update ? 0x1f : 0x0f;
  const unsigned index = first_byte & mask;
  position_.is_in_index = index == mask;
  // The index 0 means that the name precedes the value.
  if (!is_indexed && !is_size_update) position_.remaining_strings = index == 0 ? 2 : 1;
}

// RFC 7541, sections 5.1 and 5.2.
void HeaderFieldLimiter::ContinueLength(unsigned char byte, std::string& output) {
  constexpr size_t kMaxPrefixBytes = 6;  // Enough for 32 bits.
  std::string& prefix = position_.length_prefix;
  prefix.push_back(static_cast<char>(byte));
  const bool continues = prefix.size() == 1 ? (byte & 0x7f) == 0x7f : (byte & 0x80) != 0;
  if (continues && prefix.size() < kMaxPrefixBytes) return;

  size_t length = static_cast<unsigned char>(prefix[0]) & 0x7fu;
  for (size_t i = 1; i < prefix.size(); ++i)
    length += size_t{static_cast<unsigned char>(prefix[i]) & 0x7fu} << (7 * (i - 1));
  // A length that still continues is malformed, and nghttp2 must see that.
  const bool is_too_long = length > kFieldLimitBytes && !continues;
  absl::StrAppend(&output, is_too_long ? kLimitLengthPrefix : absl::string_view(prefix));
  position_.bytes_to_keep = is_too_long ? kFieldLimitBytes : length;
  position_.bytes_to_drop = length - position_.bytes_to_keep;
  --position_.remaining_strings;
  prefix.clear();
}

}  // namespace synod
