// Describes the headers that a protocol uses often, so that an HTTP/2 session can encode them
// cheaply. The hints never change the headers that the peer receives.
//
// Thread safety: immutable.
#ifndef SYNOD_COMMON_HTTP_HEADER_HINTS_H_
#define SYNOD_COMMON_HTTP_HEADER_HINTS_H_

#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <initializer_list>
#include <string_view>

#include "absl/strings/string_view.h"

namespace synod {

// A valid, lowercase field name in static storage.
class StaticHeaderName {
 public:
  constexpr StaticHeaderName() = default;
  // Implicit, so that a constant can be passed as a name.
  consteval StaticHeaderName(const char* text)  // NOLINT(google-explicit-constructor)
      : text_(text, std::string_view(text).size()) {}

  constexpr absl::string_view text() const { return text_; }

 private:
  absl::string_view text_;
};

struct HeaderHint {
  StaticHeaderName name;
  // The value typically differs in every call. Indexing such a header in the HPACK table would
  // evict reusable entries, and the encoder would compare each new value with all the earlier
  // values. In a proxy, this overhead would account for a fifth of the CPU time.
  bool is_per_call = false;
  // The header may occasionally be indexed despite a "never indexed" flag (RFC 7541, section
  // 6.2.3). Requires that the value is not secret, or that a client cannot send guesses of it.
  bool may_index = false;
};

class HeaderHints {
 public:
  // Returns a copy that also contains `hints`. Does not compile if two names have the same index.
  consteval HeaderHints With(std::initializer_list<HeaderHint> hints) const {
    HeaderHints result = *this;
    for (const HeaderHint& hint : hints) {
      HeaderHint& entry = result.table_[IndexOf(hint.name.text())];
      if (!entry.name.text().empty()) std::abort();
      entry = hint;
    }
    return result;
  }

  // Returns null if `name` has no hint.
  const HeaderHint* Find(absl::string_view name) const {
    const HeaderHint& hint = table_[IndexOf(name)];
    return !name.empty() && hint.name.text() == name ? &hint : nullptr;
  }

 private:
  static constexpr uint8_t IndexOf(absl::string_view name) {
    if (name.empty()) return 0;
    return static_cast<uint8_t>(23 * name.size() + static_cast<size_t>(name.front() + name.back()));
  }

  std::array<HeaderHint, 256> table_{};
};

inline constexpr HeaderHints kGrpcHeaderHints = HeaderHints().With({
    {":authority"},
    {":method"},
    {":path"},
    {":scheme"},
    {":status"},
    {"content-type"},
    {"grpc-accept-encoding"},
    {"grpc-status"},
    {"te"},
    {"user-agent"},
    {.name = "grpc-timeout", .is_per_call = true, .may_index = true},
    {.name = "grpc-trace-bin", .is_per_call = true},
    {.name = "traceparent", .is_per_call = true},
});

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HEADER_HINTS_H_
