// Defines SystemResolve() apart from the control loop, so that a program can read the options of a
// pool without linking that loop.
#include "balancer/control/control.h"
#include "common/base/status_macros.h"
#include "common/net/socket.h"

namespace synod::balancer {

absl::StatusOr<std::vector<std::string>> SystemResolve(const HostPort& name) {
  bool is_unknown_name = false;
  const auto addresses = Resolve(name.ToString(), /*numeric_only=*/false, &is_unknown_name);
  if (is_unknown_name) return absl::NotFoundError(addresses.status().message());
  RETURN_IF_ERROR(addresses.status());
  std::vector<std::string> result;
  for (const SocketAddress& address : *addresses) result.push_back(address.ToString());
  return result;
}

}  // namespace synod::balancer
