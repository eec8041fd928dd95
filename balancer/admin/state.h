// Exports the balancer's state for the admin API, /state, /history and /metrics.
#ifndef SYNOD_BALANCER_ADMIN_STATE_H_
#define SYNOD_BALANCER_ADMIN_STATE_H_

#include <prometheus/metric_family.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "balancer/admin/traffic_history.h"
#include "balancer/control/control.h"
#include "balancer/control/timeline.h"
#include "balancer/server/proxy.h"
#include "balancer/view/view.h"
#include "synod/balancer/v1/admin.pb.h"

namespace synod::balancer {

// Provides the data that the balancer reports about one pool. The referenced objects must outlive
// all copies.
struct StateSource {
  std::function<std::shared_ptr<const View>()> view;
  std::function<ProxyCounters()> counters;
  std::function<cluster::v1::Diagnosis()> diagnosis;
  const TrafficHistory* traffic;
  const Timeline* timeline;
  bool console_controls = false;
  Control* control = nullptr;
  bool reload_failed = false;  // The last reload was rejected.
  bool console_data = false;
  // The routes of all pools.
  std::function<std::vector<RouteResult>()> routes = [] { return std::vector<RouteResult>(); };
  // The routes that lead to this pool or to none.
  std::function<std::vector<RouteResult>()> own_routes = routes;
  // The traffic of all shards, if the pool is a root. `traffic` covers only the pool's own shard.
  const TrafficHistory* cluster_traffic = nullptr;
  // The diagnosis of the pool's own shard. For a root, `diagnosis` covers all shards.
  std::function<cluster::v1::Diagnosis()> shard_diagnosis = diagnosis;
  bool awaits_routes = false;  // The balancer uses stored routes, and has none yet.
};

// Returns the sources of all pools, of which there is at least one. The first pool is the one to
// show by default. Must be thread-safe.
using PoolSources = std::function<std::vector<StateSource>()>;

// Returns the pool with this name, or the first pool if `name` is empty. Otherwise returns a
// NotFound error that lists the pools.
absl::StatusOr<StateSource> FindPool(const std::vector<StateSource>& pools, absl::string_view name);

// Like FindPool(), but also accepts POOL/root, for which the result describes only the root shard.
absl::StatusOr<StateSource> FindPoolOrRoot(const std::vector<StateSource>& pools,
                                           absl::string_view name);

// Returns the problems of all pools and the worst verdict, in the JSON encoding of Diagnosis.
std::string CombinedDiagnosisJson(const std::vector<StateSource>& pools);

// Describes one pool for the gRPC admin service.
void FillState(const StateSource& source, v1::State* state);

// Returns the JSON object served at /state. It contains the diagnosis, the routing settings, the
// cluster's identity and leader, the proxy counters and one entry per backend.
//
// `cluster_id` is hexadecimal, and `leader` is empty if no leader is confirmed. A backend's
// `weight` is null if unknown. Rates and latencies are those of TrafficHistory::Recent(), and a
// latency is null if no call was timed. In generic mode (--generic), the fields that describe a
// cluster or its members are omitted. The object also has the name and verdict of each of `pools`.
// The root of a sharded cluster also has `sharding`, whose prefixes are escaped as in C.
// Its `diagnosis` and `proxy` cover all shards. `shard` is set if they cover only one of several.
std::string StateJson(const StateSource& source, const std::vector<StateSource>& pools);

// Returns the JSON object served at /balancers.
std::string BalancerListJson(const v1::BalancerList& list);

// Returns the JSON object served at /history. It contains the traffic samples and the timeline,
// which for a root cover all shards.
std::string HistoryJson(const StateSource& source, const std::vector<StateSource>& pools,
                        const Clock& clock);

// Returns the synod_balancer_* metrics served at /metrics: the per-backend statistics and the proxy
// counters. The series of a pool have a `pool` label unless --backends defines the only pool.
// Defined in metrics.cc.
std::vector<prometheus::MetricFamily> CollectMetrics(const std::vector<StateSource>& pools);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_STATE_H_
