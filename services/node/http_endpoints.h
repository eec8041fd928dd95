// The HTTP endpoints of a node: /metrics, and etcd's /health, /livez, /readyz and /version.
#ifndef SYNOD_SERVICES_NODE_HTTP_ENDPOINTS_H_
#define SYNOD_SERVICES_NODE_HTTP_ENDPOINTS_H_

#include <map>
#include <string>

#include "common/http/server/endpoints.h"
#include "services/node/node.h"

namespace synod::node {

// Returns the handlers, keyed by path. `node` must outlive them.
//
// - /health returns {"health":"true","reason":""}, or status 503 with "false" and a reason. A node
//   is healthy if it has a leader and can serve a linearizable read within one second. With
//   ?serializable=true, it only has to serve a local read.
// - /livez checks that the node can serve a local read. Restart the node if this check fails.
// - /readyz checks that the node can serve a linearizable read and is not waiting to be promoted to
//   a voter, and that no member has a CORRUPT alarm. If the check fails, route clients elsewhere.
//
// For /livez and /readyz, ?verbose lists the checks, ?exclude=NAME skips one, and the suffix /NAME
// runs only one.
std::map<std::string, HttpHandler> NodeEndpoints(Node* node);

// Returns whether /readyz would succeed if there were no alarm. Blocks for at most two seconds.
bool IsActiveMember(const Node& node);

// Returns the handlers for a process that does not run a member yet. It is live but not ready.
std::map<std::string, HttpHandler> StartupEndpoints();

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_HTTP_ENDPOINTS_H_
