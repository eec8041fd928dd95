// Decides which calls the admin port relays for the console's data page.
//
// The admin port is a second Proxy with its own thread, memory and backend connections. It forwards
// a fixed list of read-only calls to the JSON gateway of the nodes, which authorize them by the
// viewer's token. The gateway never accepts a certificate as a user, and no proxy has the
// balancer's password or token.
//
// Thread safety: immutable.
#ifndef SYNOD_BALANCER_ADMIN_CONSOLE_DATA_H_
#define SYNOD_BALANCER_ADMIN_CONSOLE_DATA_H_

#include <optional>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/http/header_list.h"
#include "common/http/server/origin_policy.h"
#include "common/net/address_ranges.h"

namespace synod::balancer {

struct ConsoleDataPolicy {
  // Returns PermissionDenied unless the request, which comes from the address `client`, may be
  // forwarded.
  absl::Status Check(const HeaderList& headers, absl::string_view client) const;

  bool enabled = false;
  std::optional<AddressRanges> clients = {};  // Nullopt allows every address.
  AllowedHosts hosts = {};
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_CONSOLE_DATA_H_
