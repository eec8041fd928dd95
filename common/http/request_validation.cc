#include "common/http/request_validation.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"

namespace synod {
namespace {

const uint8_t* AsBytes(absl::string_view text) {
  return reinterpret_cast<const uint8_t*>(text.data());
}

// Values are long and almost never contain control characters, so this function skips eight bytes
// at a time until it finds one (see "Bit Twiddling Hacks", "Determine if a word has a byte less
// than n"). nghttp2 checks the rest.
bool IsValidValue(absl::string_view value) {
  constexpr uint64_t kEachByte = 0x0101010101010101;
  for (uint64_t word; value.size() >= sizeof word; value.remove_prefix(sizeof word)) {
    std::memcpy(&word, value.data(), sizeof word);
    const uint64_t below_space = word - 0x20 * kEachByte;
    const uint64_t equal_to_delete = (word ^ (0x7f * kEachByte)) - kEachByte;
    if (((below_space | equal_to_delete) & ~word & (0x80 * kEachByte)) != 0) break;
  }
  return nghttp2_check_header_value(AsBytes(value), value.size()) != 0;
}

bool IsPseudoHeader(absl::string_view name) {
  return absl::StartsWith(name, ":");
}

bool IsValidRegularField(const HeaderList& headers, size_t index) {
  const absl::string_view name = headers.name(index);
  const absl::string_view value = headers.value(index);
  if (IsPseudoHeader(name)) return false;
  if (!headers.has_static_name(index) && nghttp2_check_header_name(AsBytes(name), name.size()) == 0)
    return false;
  if (!IsValidValue(value) || IsHopByHopHeader(name)) return false;
  if (name == "te") return absl::EqualsIgnoreCase(value, "trailers");
  if (name != "content-length") return true;
  // The next hop might close its connection because of a sign, a space or a repeated field.
  uint64_t length;
  return std::ranges::all_of(value, absl::ascii_isdigit) && absl::SimpleAtoi(value, &length) &&
         headers.Get("content-length").data() == value.data();
}

bool AreValidRegularFields(const HeaderList& headers, size_t first_index) {
  for (size_t i = first_index; i < headers.size(); ++i) {
    if (!IsValidRegularField(headers, i)) return false;
  }
  return true;
}

bool IsValidScheme(absl::string_view value) {
  return !value.empty() && std::all_of(value.begin(), value.end(), [](unsigned char c) {
    return absl::ascii_isalnum(c) || c == '+' || c == '-' || c == '.';
  });
}

bool IsValidPath(absl::string_view value) {
  return (absl::StartsWith(value, "/") || value == "*") &&
         nghttp2_check_path(AsBytes(value), value.size()) != 0;
}

// Each pseudo-header may appear only once and must precede all regular fields.
struct PseudoHeaders {
  absl::string_view method;
  absl::string_view scheme;
  absl::string_view path;
  absl::string_view authority;

  // Distinguishes an empty value from a field that was never added.
  static bool IsPresent(absl::string_view field) { return field.data() != nullptr; }

  // Returns false if the pseudo-header is unknown or duplicated.
  bool Add(absl::string_view name, absl::string_view value) {
    absl::string_view* const field = name == ":method"      ? &method
                                     : name == ":scheme"    ? &scheme
                                     : name == ":path"      ? &path
                                     : name == ":authority" ? &authority
                                                            : nullptr;
    if (field == nullptr || IsPresent(*field)) return false;
    *field = value;
    return true;
  }

  bool IsValid() const {
    if (nghttp2_check_method(AsBytes(method), method.size()) == 0) return false;
    if (!IsValidValue(authority)) return false;
    if (method == "CONNECT") return !IsPresent(scheme) && !IsPresent(path);
    return IsValidScheme(scheme) && IsValidPath(path);
  }
};

}  // namespace

bool IsHopByHopHeader(absl::string_view name) {
  return name == "connection" || name == "keep-alive" || name == "proxy-connection" ||
         name == "transfer-encoding" || name == "upgrade";
}

bool AreValidRequestHeaders(const HeaderList& headers) {
  PseudoHeaders pseudo;
  size_t i = 0;
  for (; i < headers.size() && IsPseudoHeader(headers.name(i)); ++i) {
    if (!pseudo.Add(headers.name(i), headers.value(i))) return false;
  }
  return AreValidRegularFields(headers, i) && pseudo.IsValid();
}

bool AreValidResponseHeaders(const HeaderList& headers, bool ends_stream) {
  if (headers.empty() || headers.name(0) != ":status") return false;
  const absl::string_view status = headers.value(0);
  if (status.size() != 3 || status[0] == '0' || !std::ranges::all_of(status, absl::ascii_isdigit))
    return false;
  // Another response must follow an interim one, and HTTP/2 cannot switch protocols.
  if (status[0] == '1' && (ends_stream || status == "101")) return false;
  return AreValidRegularFields(headers, 1);
}

bool AreValidTrailers(const HeaderList& trailers) {
  return AreValidRegularFields(trailers, 0);
}

}  // namespace synod
