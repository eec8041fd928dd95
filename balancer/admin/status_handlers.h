// HTTP status endpoints of the balancer, served on the admin listener and the client port.
#ifndef SYNOD_BALANCER_ADMIN_STATUS_HANDLERS_H_
#define SYNOD_BALANCER_ADMIN_STATUS_HANDLERS_H_

#include <functional>
#include <map>
#include <string>

#include "balancer/admin/state.h"
#include "common/base/clock.h"
#include "common/http/server/endpoints.h"

namespace synod::balancer {

// Returns the handlers, keyed by path:
//   /, /data           The web console. Its other files are under /console/.
//   /state             The current state as JSON.
//   /history           The traffic of the last 15 minutes and the timeline as JSON.
//   /diagnosis         The problems of all pools as JSON. 404 unless there is a generic pool.
//   /metrics           Prometheus metrics.
//   /healthz, /livez   200 as long as the process is running.
//   /readyz            200 if `is_draining` returns false and at least one backend is available.
//                      Otherwise 503 with the reason. A quorum is not required.
//   /health, /version  Same format as on a node. /health reports the health of the cluster.
//                      In generic mode, /version reports the balancer's own version.
//
// /state, /history and /health describe the pool in the `pool` parameter, or else the first pool.
// The root of a sharded cluster stands for all shards. See FindPoolOrRoot().
//
// `clock` and the objects referenced by `pools` must outlive the handlers.
std::map<std::string, HttpHandler> MakeStatusHandlers(PoolSources pools,
                                                      std::function<bool()> is_draining,
                                                      const Clock* clock);

// Returns the subset of `handlers` whose paths etcd also serves on its client port, and /diagnosis,
// which `synodctl doctor` reads.
std::map<std::string, HttpHandler> FilterClientPortHandlers(
    std::map<std::string, HttpHandler> handlers);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_STATUS_HANDLERS_H_
