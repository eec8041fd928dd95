#include "balancer/admin/console_data.h"

#include "absl/algorithm/container.h"
#include "absl/strings/str_cat.h"
#include "balancer/admin/console_controls.h"

namespace synod::balancer {
namespace {

// The whole request target must match, so a node cannot interpret it as another method.
constexpr absl::string_view kRelayedPaths[] = {
    "/v3/auth/authenticate", "/v3/auth/status",      "/v3/auth/user/get",
    "/v3/cluster/growth",    "/v3/lease/timetolive", "/v3/store/history",
    "/v3/store/leases",      "/v3/store/load",       "/v3/store/usage",
};

}  // namespace

absl::Status ConsoleDataPolicy::Check(const HeaderList& headers, absl::string_view client) const {
  if (!enabled) {
    return absl::PermissionDeniedError(
        "the data page is disabled; start the balancer with --console-data");
  }
  if (clients && !clients->Contains(client)) {
    return absl::PermissionDeniedError(
        absl::StrCat("the address ", client, " is not listed in --console-data-clients"));
  }
  if (headers.Get(":method") != "POST" ||
      !absl::c_linear_search(kRelayedPaths, headers.Get(":path"))) {
    return absl::PermissionDeniedError(
        "the admin port relays only the calls of the data page; use the client port");
  }
  return CheckSentByConsole(headers, hosts);
}

}  // namespace synod::balancer
