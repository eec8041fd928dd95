// The configuration that is in effect. It combines the balancer's own options, which a reload
// replaces, with the routes and overrides from the store, and applies the result to the pools.
//
// Thread-safe. Changes run one at a time.
#ifndef SYNOD_BALANCER_RUNNING_CONFIG_H_
#define SYNOD_BALANCER_RUNNING_CONFIG_H_

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"
#include "balancer/config/options.h"
#include "balancer/control/settings_follower.h"
#include "balancer/pool_set.h"

namespace synod::balancer {

// Returns the certificates that a balancer with these options uses.
std::vector<TlsFlagGroup> TlsFlagGroups(const Options& options);

class RunningConfig final : public SettingsTarget {
 public:
  // The pointers must outlive this object.
  RunningConfig(bool uses_stored_routes, PoolSet* pools, CertificateMonitor* certificates,
                Logger* log)
      : uses_stored_routes_(uses_stored_routes),
        pools_(*pools),
        certificates_(*certificates),
        log_(log) {}

  // Applies the balancer's own options, or returns an error and changes nothing. Must precede all
  // other calls.
  absl::Status Load(const Options& options);
  // Records the outcome of the latest reload.
  void SetReloadStatus(const absl::Status& status);
  // Runs `use` while no change is in progress, as most methods of PoolSet require.
  void WithPools(absl::FunctionRef<void(PoolSet&)> use);

  // SettingsTarget implementation.
  std::shared_ptr<const Control> store() const override { return pools_.store(); }
  bool uses_stored_routes() const override { return uses_stored_routes_; }
  bool TrustsAdminCertificates() override;
  void ApplyOverrides(const cluster::v1::SharedSettings& settings) override;
  absl::Status ApplyRoutes(const std::string& text) override;
  absl::Status CheckRoutes(const std::string& text) override;
  void AwaitWorkers() const override { pools_.AwaitWorkers(); }
  void SetRoutesStatus(const absl::Status& status) override;
  void Describe(cluster::v1::BalancerReport& report) const override;

 private:
  absl::Status Apply(const Options& own, const std::optional<std::string>& stored_routes)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void PublishStatus() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const bool uses_stored_routes_;
  PoolSet& pools_;
  CertificateMonitor& certificates_;
  Logger* const log_;
  std::atomic<uint64_t> digest_ = 0;

  absl::Mutex mutex_;
  Options own_ ABSL_GUARDED_BY(mutex_);
  std::optional<std::string> stored_routes_ ABSL_GUARDED_BY(mutex_);  // The last that were applied.
  absl::Status reload_status_ ABSL_GUARDED_BY(mutex_);
  absl::Status routes_status_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_RUNNING_CONFIG_H_
