// The running pools of the balancer. Each has a control and a traffic history.
//
// Thread safety: the methods that say so are thread-safe. The others must run one at a time.
#ifndef SYNOD_BALANCER_POOL_SET_H_
#define SYNOD_BALANCER_POOL_SET_H_

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "balancer/admin/route_report.h"
#include "balancer/admin/state.h"
#include "balancer/config/options.h"
#include "balancer/control/shared_overrides.h"
#include "balancer/explain/call_explanation.h"
#include "common/tls/certificates.h"

namespace synod::balancer {

class PoolSet {
 public:
  // The arguments must outlive the set. `options` provides the settings that never change.
  PoolSet(const Options* options, CertificateMonitor* certificates, Logger* log,
          const Clock* clock);
  ~PoolSet();

  // Starts, updates and stops pools to match the arguments, or returns an error and changes
  // nothing. The routes take effect once each new pool has a ready backend, or after a few seconds.
  absl::Status Configure(const std::vector<PoolOptions>& pools, const RouteTable& routes);

  // Returns the error that Configure() would return, and changes nothing.
  absl::Status Check(const std::vector<PoolOptions>& pools, const RouteTable& routes) const;
  // Applies the overrides to the current and future pools. Like Configure(), returns once all
  // workers obey.
  void SetOverrides(const cluster::v1::SharedSettings& settings);
  void AwaitWorkers() const;  // See Proxy::AwaitWorkers(). Thread-safe.

  // Returns the cluster that keeps the shared settings, or null if there is none. Thread-safe.
  std::shared_ptr<const Control> store() const;
  // Adds all pools to `report`. Thread-safe.
  void Report(cluster::v1::BalancerReport& report) const;

  // Returns the current routes and views for the client port.
  Routing routing() const;
  // Like routing(), but for ExplainCall(). Thread-safe.
  ExplainedRouting DescribeRouting() const;
  // Returns the routing of the admin port, which is empty without --console-data.
  Routing admin_routing() const;

  // Publishes the views and all later changes to the proxies, which must outlive the set.
  void Attach(Proxy* proxy, Proxy* admin_proxy);

  // Records the outcome of the latest reload, for the verdict and the metrics. Thread-safe.
  void SetReloadStatus(const absl::Status& status);

  // Replaces the control plane's connections in each pool that has stopped
  // trusting a CA. Unlike the proxy, the gRPC library never verifies a connection again.
  void ReconnectAfterCaRemovals();

  // Calls TrafficHistory::Update() for every pool and shard. Precondition: Attach() was called.
  void UpdateTraffic();

  // See PoolSources. A source keeps its pool alive. The shards of a pool follow that pool.
  // Thread-safe.
  std::vector<StateSource> Sources() const;

  // Returns a resolver for the proxies, which shares the known addresses with the monitors.
  NameLookup::Resolver resolver() const {
    return [addresses = addresses_](const std::string& name) {
      return addresses->Lookup(name).addresses;
    };
  }

 private:
  struct Pool {
    PoolOptions options;
    std::string shared_name = {};  // See shared_overrides.h.
    BackendTls tls = {};
    uint64_t ca_removal_count = 0;  // That of `tls.context` when the credentials were created.
    std::shared_ptr<TrafficHistory> traffic = {};
    std::shared_ptr<TrafficHistory> cluster_traffic = {};  // Covers all shards. May be null.
    std::shared_ptr<Control> control = {};
    std::shared_ptr<RegistryWatcher> watcher = {};  // Set if other pools register in this one.
    std::weak_ptr<const View> sampled_view = {};    // As of the last UpdateTraffic().
  };

  // Pools in the order of the configuration, with an index of their names.
  class Pools {
   public:
    Pool& Add(Pool pool);
    const Pool* Find(const std::string& name) const;  // Returns null if there is none.
    bool empty() const { return pools_.empty(); }
    auto begin() const { return pools_.begin(); }
    auto end() const { return pools_.end(); }
    auto begin() { return pools_.begin(); }
    auto end() { return pools_.end(); }

   private:
    std::vector<Pool> pools_;
    std::map<std::string, size_t> indexes_;
  };

  // Returns the pools for a configuration, of which the new ones are running, or an error.
  absl::StatusOr<Pools> PrepareAll(const std::vector<PoolOptions>& pools,
                                   const RouteTable& routes) const;
  // Starts a new pool, or checks the options of an existing one without applying them.
  // `data_pool` is the pool to which the routes send etcd's clients. It and `store` may be null.
  absl::StatusOr<Pool> Prepare(const PoolOptions& options, const Pools& prepared,
                               const PoolOptions* data_pool, const PoolOptions* store) const;
  // Returns null if `files` is empty. Pools with the same files share their credentials.
  absl::StatusOr<std::shared_ptr<const BackendCredentials>> LoadCredentials(
      const TlsFiles& files, const Pool* existing, const Pools& prepared) const;
  bool HasPendingOverrides() const;
  absl::Status AwaitNewPools(const Pools& pools) const;
  // Fails if a working route would move to new pools that cannot serve it.
  absl::Status CheckHandover(const Pools& pools, const RouteTable& routes) const;
  void PublishViews();
  // Returns the state of the routes as of the last Sources() or later. Thread-safe.
  std::shared_ptr<const RouteReport> ReportRoutes() const;
  // See ControlOptions::add_evidence.
  void AddEvidence(const std::string& pool, bool is_first, diagnosis::Evidence& evidence) const;
  StateSource MakeSource(const std::shared_ptr<Control>& control,
                         const std::shared_ptr<TrafficHistory>& traffic,
                         const std::shared_ptr<TrafficHistory>& cluster_traffic = nullptr) const;
  // Returns the history of a shard's pool, which is created on first use. Thread-safe.
  std::shared_ptr<TrafficHistory> ShardTraffic(const std::string& pool) const;

  const Options& options_;
  const std::shared_ptr<AddressMemory> addresses_ = std::make_shared<AddressMemory>();
  const std::shared_ptr<ControlResources> resources_;
  CertificateMonitor& certificates_;
  Logger* const log_;
  const Clock* const clock_;
  std::atomic<Proxy*> proxy_ = nullptr;
  Proxy* admin_proxy_ = nullptr;
  RouteTable routes_;
  std::optional<cluster::v1::SharedSettings> shared_settings_;  // Unset until they have been read.
  MonotonicTime next_traffic_time_ = MonotonicTime::InfinitePast();
  std::string data_pool_;  // The pool of the data page. Empty if there is none.
  mutable absl::Mutex shard_traffic_mutex_;
  mutable std::map<std::string, std::shared_ptr<TrafficHistory>> shard_traffic_
      ABSL_GUARDED_BY(shard_traffic_mutex_);
  // Held to change `routes_` and the following fields, and to read them on other threads.
  mutable absl::Mutex mutex_;
  std::string reload_error_;
  Pools pools_;
  std::shared_ptr<const Control> store_;
  // Every pool's diagnosis needs the routes, so all of them share one reading. May be null.
  mutable std::shared_ptr<const RouteReport> route_report_;
  mutable MonotonicTime route_report_time_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POOL_SET_H_
