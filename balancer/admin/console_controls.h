// Serves the requests with which the web console changes the balancer's settings:
//
//   POST /control/policy?policy=NAME
//   POST /control/weights?weights=n1=5,n2=3[&replaces=n1,n2,n3]
//   POST /control/drain?backend=NAME
//   POST /control/undrain?backend=NAME
//
// The optional parameter `pool` selects a pool, and `local` limits the change to this balancer. The
// headers synod-user and synod-password carry a login, as in admin.proto. With `replaces`, the
// backends that neither parameter lists keep their weights. One request changes the weights of
// several pools, or of none if it is invalid, by repeating `pool`, `weights` and `replaces` for
// each.
//
// Any web page can make a browser send such a request, even with the user's client certificate. A
// request is therefore accepted only if its Origin header, which a page cannot forge, names this
// server, and only under a host name that another site cannot rebind (see origin_policy.h).
//
// Thread safety: immutable.
#ifndef SYNOD_BALANCER_ADMIN_CONSOLE_CONTROLS_H_
#define SYNOD_BALANCER_ADMIN_CONSOLE_CONTROLS_H_

#include <memory>
#include <utility>

#include "absl/status/status.h"
#include "balancer/admin/admin_actions.h"
#include "common/http/server/endpoints.h"
#include "common/http/server/origin_policy.h"
#include "common/http/server/server_connection.h"

namespace synod::balancer {

// Returns PermissionDenied if a page of another site may have sent the request.
absl::Status CheckSentByConsole(const HeaderList& headers, const AllowedHosts& hosts);

// Returns the handler of /balancers, which serves AdminActions::ListBalancers() as JSON.
HttpHandler MakeBalancerListHandler(AdminActions actions);

class ConsoleControls {
 public:
  struct Options {
    bool enabled;  // If false, every change is rejected.
    AllowedHosts hosts;
    AdminActions actions;
    std::shared_ptr<HttpEndpoints> endpoints;  // Provides the threads, because a change blocks.
  };

  explicit ConsoleControls(Options options) : options_(std::move(options)) {}

  // Returns the exchange that serves or rejects the request. Never returns null.
  std::unique_ptr<Exchange> Begin(const HeaderList& headers, ServerConnection* connection) const;

 private:
  absl::Status Authorize(const HeaderList& headers) const;

  const Options options_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_CONSOLE_CONTROLS_H_
