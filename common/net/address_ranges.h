// A set of IP addresses.
//
// Thread safety: immutable.
#ifndef SYNOD_COMMON_NET_ADDRESS_RANGES_H_
#define SYNOD_COMMON_NET_ADDRESS_RANGES_H_

#include <vector>

#include "absl/numeric/int128.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod {

class AddressRanges {
 public:
  // Parses a possibly empty list of addresses and CIDR ranges, such as "10.0.0.0/8,fd00::7".
  // Returns an InvalidArgument error that quotes the invalid element.
  static absl::StatusOr<AddressRanges> Parse(absl::string_view list);

  // Returns false if `host` is not an IP address. An IPv6 address may be in brackets.
  bool Contains(absl::string_view host) const;

 private:
  struct Range {
    absl::uint128 address;
    absl::uint128 mask;
  };
  std::vector<Range> ranges_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_ADDRESS_RANGES_H_
