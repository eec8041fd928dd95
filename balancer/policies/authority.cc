#include "balancer/policies/authority.h"

#include <arpa/inet.h>

#include <algorithm>
#include <charconv>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"

namespace synod::balancer {
namespace {

// Ignores the interface in an address such as fe80::1%eth0, which only the sender can interpret.
std::optional<Authority> ParseIpv6Host(absl::string_view text) {
  in6_addr address;
  if (inet_pton(AF_INET6, std::string(text.substr(0, text.find('%'))).c_str(), &address) != 1)
    return std::nullopt;
  char shortest[INET6_ADDRSTRLEN];
  inet_ntop(AF_INET6, &address, shortest, sizeof shortest);
  return Authority{.host = IN6_IS_ADDR_V4MAPPED(&address)
                               ? std::string(absl::StripPrefix(shortest, "::ffff:"))
                               : absl::StrCat("[", shortest, "]"),
                   .is_ip_address = true};
}

std::optional<Authority> ParseHostWithoutPort(absl::string_view text) {
  if (absl::ConsumePrefix(&text, "["))
    return absl::ConsumeSuffix(&text, "]") ? ParseIpv6Host(text) : std::nullopt;
  const auto is_valid = [](unsigned char c) {
    return absl::ascii_isalnum(c) || c == '.' || c == '-' || c == '_';
  };
  absl::ConsumeSuffix(&text, ".");
  if (text.empty() || !std::ranges::all_of(text, is_valid)) return std::nullopt;
  Authority authority{.host = absl::AsciiStrToLower(text)};
  in_addr address;
  authority.is_ip_address = inet_pton(AF_INET, authority.host.c_str(), &address) == 1;
  return authority;
}

}  // namespace

std::optional<Authority> ParseAuthority(absl::string_view text) {
  const size_t colon = text.rfind(':');
  if (colon == text.npos || absl::EndsWith(text, "]")) return ParseHostWithoutPort(text);
  if (!absl::StartsWith(text, "[") && text.find(':') != colon) return ParseIpv6Host(text);

  std::optional<Authority> authority = ParseHostWithoutPort(text.substr(0, colon));
  const absl::string_view digits = text.substr(colon + 1);
  if (!authority || digits.empty()) return authority;
  const char* const end = digits.data() + digits.size();
  const auto [stop, error] = std::from_chars(digits.data(), end, authority->port.emplace());
  if (error != std::errc() || stop != end) return std::nullopt;
  return authority;
}

}  // namespace synod::balancer
