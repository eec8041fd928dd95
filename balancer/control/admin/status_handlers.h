// What the balancer answers by HTTP/1.1, at its admin listener and at the front door.
#ifndef SYNOD_BALANCER_CONTROL_ADMIN_STATUS_HANDLERS_H_
#define SYNOD_BALANCER_CONTROL_ADMIN_STATUS_HANDLERS_H_

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "balancer/control/admin/state.h"
#include "common/base/clock.h"
#include "common/http/server/endpoints.h"

namespace synod::balancer {

struct StateSource {
  std::function<std::shared_ptr<const View>()> view;
  std::function<ProxyCounters()> counters;
};

// By path. / is a page for people, /state the same as JSON. /healthz and /livez answer 200 while
// the process lives; /readyz while some backend can answer a call and `draining` is false, quorum
// or not, else 503 with the reason. /health speaks for the cluster, and /version, as a node's do.
// What `source` refers to and `clock` outlive the server.
std::map<std::string, HttpHandler> StatusHandlers(StateSource source,
                                                  std::function<bool()> draining,
                                                  const Clock* clock);

// Those of them that the front door has: what etcd has on its client port.
std::map<std::string, HttpHandler> ClientPortHandlers(std::map<std::string, HttpHandler> all);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_ADMIN_STATUS_HANDLERS_H_
