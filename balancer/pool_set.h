// The running pools of the balancer. Each has a control loop and a traffic history.
//
// Thread safety: Sources() is thread-safe. The other methods must be called from one thread.
#ifndef SYNOD_BALANCER_POOL_SET_H_
#define SYNOD_BALANCER_POOL_SET_H_

#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "balancer/admin/state.h"
#include "balancer/config/options.h"
#include "common/tls/certificates.h"

namespace synod::balancer {

class PoolSet {
 public:
  // The arguments must outlive the set. `options` provides the settings that never change.
  PoolSet(const Options* options, CertificateMonitor* certificates, Logger* log, const Clock* clock)
      : options_(*options), certificates_(*certificates), log_(log), clock_(clock) {}
  ~PoolSet();

  // Starts, updates and stops pools to match the arguments, or returns an error and changes
  // nothing. The routes take effect once each new pool has a ready backend, or after a few seconds.
  absl::Status Configure(const std::vector<PoolOptions>& pools, const RouteTable& routes);

  // Returns the current routes and views for the client port.
  Routing routing() const;
  // Returns the routing of the admin port, which is empty without --console-data.
  Routing admin_routing() const;

  // Publishes the views and all later changes to the proxies, which must outlive the set.
  void Attach(Proxy* proxy, Proxy* admin_proxy);

  // Records the outcome of the latest reload, for the verdict and the metrics.
  void SetReloadStatus(const absl::Status& status);

  // Calls TrafficHistory::Update() for every pool and shard. Precondition: Attach() was called.
  void UpdateTraffic();

  // See PoolSources. A source keeps its pool alive. The shards of a pool follow that pool.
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
    BackendTls tls = {};
    std::shared_ptr<TrafficHistory> traffic = {};
    std::shared_ptr<TrafficHistory> cluster_traffic = {};  // Covers all shards. May be null.
    std::shared_ptr<Control> control = {};
  };

  static const Pool* Find(const std::vector<Pool>& pools, const std::string& name);
  // Starts a new pool, or checks the options of an existing one without applying them.
  // `serves_keys` is true for the pool to which the routes send etcd's clients.
  absl::StatusOr<Pool> Prepare(const PoolOptions& options, const std::vector<Pool>& prepared,
                               bool serves_keys) const;
  absl::Status AwaitNewPools(const std::vector<Pool>& pools) const;
  // Fails if a working route would move to new pools that cannot serve it.
  absl::Status CheckHandover(const std::vector<Pool>& pools, const RouteTable& routes) const;
  void PublishViews();
  std::vector<RouteResult> RouteResults() const;  // Thread-safe.
  // See ControlOptions::add_evidence. The first pool reports what concerns the whole balancer.
  void AddEvidence(const std::string& pool, bool is_first, diagnosis::Evidence& evidence) const;
  StateSource MakeSource(const std::shared_ptr<Control>& control,
                         const std::shared_ptr<TrafficHistory>& traffic,
                         const std::shared_ptr<TrafficHistory>& cluster_traffic = nullptr) const;
  // Returns the history of a shard's pool, which is created on first use. Thread-safe.
  std::shared_ptr<TrafficHistory> ShardTraffic(const std::string& pool) const;

  const Options& options_;
  const std::shared_ptr<AddressMemory> addresses_ = std::make_shared<AddressMemory>();
  CertificateMonitor& certificates_;
  Logger* const log_;
  const Clock* const clock_;
  std::atomic<Proxy*> proxy_ = nullptr;
  Proxy* admin_proxy_ = nullptr;
  RouteTable routes_;
  std::string data_pool_;  // The pool of the data page. Empty if there is none.
  mutable absl::Mutex shard_traffic_mutex_;
  mutable std::map<std::string, std::shared_ptr<TrafficHistory>> shard_traffic_
      ABSL_GUARDED_BY(shard_traffic_mutex_);
  // Held to change `routes_` and the following fields, and to read them on other threads.
  mutable absl::Mutex mutex_;
  std::string reload_error_;
  std::vector<Pool> pools_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POOL_SET_H_
