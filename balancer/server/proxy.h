// The data plane: a thread-per-core HTTP/2 proxy that forwards frames. It parses only the messages
// of the streams that it can resume (see cluster/resumed_relay.h).
//
// The proxy reads the state of the backends from the View of each pool, an immutable snapshot that
// the control plane publishes (balancer/view/view.h). It writes its own measurements to each
// backend's BackendStats.
#ifndef SYNOD_BALANCER_SERVER_PROXY_H_
#define SYNOD_BALANCER_SERVER_PROXY_H_

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "balancer/failover/call_context.h"
#include "balancer/proxy/options.h"
#include "balancer/view/view.h"
#include "common/base/clock.h"
#include "common/http/server/server.h"
#include "common/limits/memory_budget.h"
#include "common/thread/work_pool.h"

namespace synod {
class JsonGateway;
struct GrpcServerLimits;
}  // namespace synod

namespace synod::balancer {

struct ProxyCounters {
  ConnectionCounters<uint64_t> connections = {};  // Client connections.
  CallCounters<uint64_t> calls = {};
  LimitCounts limits = {};
  // The pool's calls that ended without a backend. BackendStats::completed counts all other calls.
  CallCountsByMethod unrouted_calls = {};
  std::vector<std::string> generic_paths = {};  // See MethodLabel().
  uint64_t access_log_dropped_total = 0;
  std::optional<absl::string_view> etcd_conflict = {};  // See SwitchOutlook.
  std::optional<int64_t> standby_lag = {};              // Likewise.
};

struct PoolStats;
using PoolStatsMap = std::map<std::string, std::shared_ptr<PoolStats>>;  // Keyed by pool name.
class Dispatcher;
struct ClusterObservations;

class Proxy {
 public:
  // Binds the listener and starts the workers. Returns InvalidArgument if the address is invalid
  // and FailedPrecondition if it is in use.
  static absl::StatusOr<std::unique_ptr<Proxy>> Start(ProxyOptions options, const Routing& routing,
                                                      const Clock* clock);
  ~Proxy();

  // Returns the bound port.
  uint16_t port() const { return server_->ports().front(); }
  uint16_t service_port() const { return server_->ports().back(); }

  // Replaces the pools and routes for new calls. Calls in a removed pool continue with its last
  // view. Must not be called concurrently with itself.
  void SetRouting(const Routing& routing);

  // Sets the view of the pool that it names, if that pool exists. Calls on backends that are no
  // longer usable move to other backends if possible. Thread-safe.
  void SetView(std::shared_ptr<const View> view);

  // Returns once every worker has the routes and views that were set before, or at once if Drain()
  // has begun. Thread-safe.
  void AwaitWorkers() const;

  // Returns the counters of the whole proxy and of `pool`. Thread-safe.
  ProxyCounters counters(const std::string& pool = kDefaultPool) const;

  // Returns true once the calls no longer go to kEtcdPool. Thread-safe.
  bool HasSwitchedFromEtcd() const;

  // Stops accepting connections, performs HTTP/2's graceful shutdown (two GOAWAY frames) and waits
  // up to drain_timeout for open calls to finish. Streams that would never finish, such as watches,
  // end at once. Then fails the remaining streams with UNAVAILABLE, closes the connections and
  // joins the workers. Idempotent, and also called by the destructor. Must not be called from a
  // worker thread.
  void Drain();

 private:
  explicit Proxy(ProxyOptions options);
  PoolStatsMap UpdatePoolStats(const Routing& routing);

  const ProxyOptions options_;
  MemoryBudget retry_memory_;
  mutable absl::Mutex mutex_;
  PoolStatsMap pool_stats_ ABSL_GUARDED_BY(mutex_);
  mutable absl::Mutex drain_mutex_;  // Keeps the workers running while AwaitWorkers() needs them.
  bool is_drained_ ABSL_GUARDED_BY(drain_mutex_) = false;
  MemoryBudget json_memory_{options_.retry_memory_bytes};
  std::unique_ptr<GrpcServerLimits> json_limits_;
  std::unique_ptr<JsonGateway> gateway_;  // Null unless there is a kEtcdPool.
  const std::unique_ptr<ClusterObservations> cluster_observations_;
  std::unique_ptr<HttpServer> server_;
  std::vector<Dispatcher*> dispatchers_;  // Owned by server_.
  // Declared after server_ so that it is destroyed before the event loops that it posts to.
  WorkPool resolver_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_SERVER_PROXY_H_
