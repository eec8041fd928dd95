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

namespace synod {

struct HeaderHint {
  std::string_view name;  // Lowercase and in static storage, so that nghttp2 need not copy it.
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
      if (!result.table_[IndexOf(hint.name)].name.empty()) std::abort();
      result.table_[IndexOf(hint.name)] = hint;
    }
    return result;
  }

  // Returns the static copy of `name`, or null.
  const char* FindName(std::string_view name) const {
    const HeaderHint& hint = table_[IndexOf(name)];
    return hint.name == name ? hint.name.data() : nullptr;
  }

  // Returns whether `name` has a hint in which `property` is set.
  bool Has(std::string_view name, bool HeaderHint::* property) const {
    const HeaderHint& hint = table_[IndexOf(name)];
    return hint.*property && hint.name == name;
  }

 private:
  static constexpr uint8_t IndexOf(std::string_view name) {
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
