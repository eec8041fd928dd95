// Exports the balancer's state for the admin API, /state and /metrics.
#ifndef SYNOD_BALANCER_ADMIN_STATE_H_
#define SYNOD_BALANCER_ADMIN_STATE_H_

#include <prometheus/metric_family.h>

#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "balancer/proxy/proxy.h"
#include "balancer/view/view.h"
#include "synod/balancer/v1/admin.pb.h"

namespace synod::balancer {

// Returns the backend's average latency, or nullopt if there are no recent samples. `now` is
// monotonic time.
std::optional<absl::Duration> EstimatedLatency(const Backend& backend, MethodClass method_class,
                                               absl::Duration now);

// Fills `state` from `view`, the balancer's view of its backends. Latency estimates expire, so
// they are evaluated at the monotonic time `now`.
void FillState(const View& view, absl::Duration now, v1::State* state);

// Returns the JSON object served at /state. It contains the diagnosis, the routing settings, the
// cluster's identity and leader, the proxy counters and one entry per backend.
//
// `cluster_id` is hexadecimal, and `leader` is empty if no leader is confirmed. For a backend,
// `weight` is null if unknown, and the latencies are null if there are no recent samples.
// `unreachable` is true if the backend is in the "connecting" state because it cannot be reached.
// In generic mode (--generic), the fields that describe a cluster or its members are omitted.
std::string StateJson(const View& view, const cluster::v1::Diagnosis& diagnosis,
                      const ProxyCounters& counters, absl::Duration now);

// Returns the synod_balancer_* metrics served at /metrics: the per-backend statistics and the proxy
// counters. Defined in metrics.cc.
std::vector<prometheus::MetricFamily> CollectMetrics(const View& view,
                                                     const cluster::v1::Diagnosis& diagnosis,
                                                     const ProxyCounters& counters,
                                                     absl::Duration now);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_STATE_H_
