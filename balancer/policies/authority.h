// Parses the hosts in :authority and x-forwarded-for, so that different spellings compare equal.
//
// Source: RFC 3986, sections 3.2 and 6.2.
// Thread safety: the function is pure.
#ifndef SYNOD_BALANCER_POLICIES_AUTHORITY_H_
#define SYNOD_BALANCER_POLICIES_AUTHORITY_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"

namespace synod::balancer {

struct Authority {
  // A name is in lowercase, without a trailing dot. An IPv6 address is in its shortest form and in
  // brackets, unless it maps an IPv4 address, which then takes its place.
  std::string host;
  std::optional<uint16_t> port = {};
  bool is_ip_address = false;
};

// Parses HOST or HOST:PORT. An IPv6 address needs brackets only if a port follows. Returns nullopt
// for any other text.
std::optional<Authority> ParseAuthority(absl::string_view text);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_AUTHORITY_H_
