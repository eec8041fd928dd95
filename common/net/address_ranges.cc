#include "common/net/address_ranges.h"

#include <arpa/inet.h>

#include <algorithm>
#include <optional>
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/parse.h"

namespace synod {
namespace {

// Maps IPv4 addresses into the IPv6 address space.
std::optional<absl::uint128> ParseIpAddress(absl::string_view host) {
  const std::string text = absl::StrCat(absl::StrContains(host, ':') ? "" : "::ffff:",
                                        absl::StripSuffix(absl::StripPrefix(host, "["), "]"));
  in6_addr bytes;
  if (host.find_first_of(".:") == host.npos || inet_pton(AF_INET6, text.c_str(), &bytes) != 1)
    return std::nullopt;
  absl::uint128 address = 0;
  for (const uint8_t byte : bytes.s6_addr) address = address << 8 | byte;
  return address;
}

}  // namespace

absl::StatusOr<AddressRanges> AddressRanges::Parse(absl::string_view list) {
  AddressRanges result;
  for (const std::string& item : SplitList(list)) {
    const size_t slash = item.find('/');
    const auto address = ParseIpAddress(item.substr(0, slash));
    const int width = absl::StrContains(item, ':') ? 128 : 32;
    const auto bits = slash == item.npos ? absl::StatusOr<int64_t>(width)
                                         : ParseInteger(item.substr(slash + 1), /*min=*/0, width);
    if (!address || !bits.ok()) {
      return absl::InvalidArgumentError(
          absl::StrCat(QuoteValue(item), " is not an IP address or a range such as 10.0.0.0/8"));
    }
    const int host_bits = width - static_cast<int>(*bits);
    result.ranges_.push_back({*address, host_bits == 128 ? 0 : absl::Uint128Max() << host_bits});
  }
  return result;
}

bool AddressRanges::Contains(absl::string_view host) const {
  if (ranges_.empty()) return false;
  const std::optional<absl::uint128> address = ParseIpAddress(host);
  return address && std::ranges::any_of(ranges_, [&](const Range& range) {
           return ((*address ^ range.address) & range.mask) == 0;
         });
}

}  // namespace synod
