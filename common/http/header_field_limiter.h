// Shortens the header fields in the input of an HTTP/2 connection that nghttp2 cannot decode.
//
// nghttp2 ends the connection if the encoding of a name or a value is longer than 64 KiB, which
// fails all calls on it. The limiter replaces such a string with one of exactly kFieldLimitBytes,
// which the session rejects like any other oversized header. Both strings are too large for the
// dynamic table, so they have the same effect on the state of HPACK (RFC 7541, section 4.4).
//
// Only a header section that spans several frames can contain such a string. For all other frames,
// the limiter reads the frame header and copies nothing.
//
// A large section needs many CONTINUATION frames, so nghttp2's limit on their number is raised
// (nghttp2_support.cc). The limiter detects a flood by the frames that carry little data instead.
//
// Thread safety: none.
#ifndef SYNOD_COMMON_HTTP_HEADER_FIELD_LIMITER_H_
#define SYNOD_COMMON_HTTP_HEADER_FIELD_LIMITER_H_

#include <cstddef>
#include <string>

#include "absl/strings/string_view.h"

namespace synod {

// A name or a value of this size is too large, whatever the limit on the whole section is.
inline constexpr size_t kFieldLimitBytes = 64 << 10;

// Describes the limits on a header section for an error message, for example "16384 bytes".
std::string DescribeHeaderLimit(size_t max_header_bytes);

class HeaderFieldLimiter {
 public:
  // The input of a server begins with the connection preface.
  explicit HeaderFieldLimiter(bool is_server);

  // Returns the bytes to decode in place of `input`, which are part of `input` or of `storage`.
  // Holds back an incomplete frame header, and an incomplete frame that it may have to change.
  absl::string_view Filter(absl::string_view input, std::string& storage);

  // Returns true while the payload of a HEADERS or CONTINUATION frame is held back.
  bool is_holding_payload() const { return held_.size() >= kFrameHeaderBytes; }

  // Returns true if the connection must end because of a CONTINUATION flood (CVE-2024-28182).
  bool is_flooded() const { return is_flooded_; }

 private:
  static constexpr size_t kFrameHeaderBytes = 9;

  // The position in a header section (RFC 7541, section 6).
  struct Position {
    bool is_in_index = false;        // The integer at the start of a field continues.
    int remaining_strings = 0;       // The strings of the current field that have not begun.
    std::string length_prefix = {};  // The incomplete length of a string.
    size_t bytes_to_keep = 0;        // Remaining bytes of the current string.
    size_t bytes_to_drop = 0;        // They follow the bytes to keep.
    int small_frames = 0;            // The small CONTINUATION frames so far.
  };

  void RewriteFrame(absl::string_view frame, std::string& output);
  void RewriteFragment(absl::string_view fragment, std::string& output);
  void BeginField(unsigned char first_byte);
  void ContinueLength(unsigned char byte, std::string& output);

  size_t passing_bytes_;  // The next bytes of the input, which need no inspection.
  std::string held_;
  Position position_;
  bool is_flooded_ = false;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HEADER_FIELD_LIMITER_H_
