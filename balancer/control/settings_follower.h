// Applies the settings that the balancers of a cluster share, and reports to that cluster, the
// store, what this balancer has applied. See "Shared settings" in
// docs/internals/balancer-protocol.md.
//
// The nodes' views carry the version of the settings, so nothing is read until that changes.
//
// Thread-safe. The follower runs on its own thread.
#ifndef SYNOD_BALANCER_CONTROL_SETTINGS_FOLLOWER_H_
#define SYNOD_BALANCER_CONTROL_SETTINGS_FOLLOWER_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "balancer/control/control.h"
#include "balancer/control/store_connection.h"
#include "common/log/logger.h"
#include "common/thread/thread_worker.h"
#include "synod/cluster/v1/balancers.pb.h"

namespace synod::balancer {

// The balancer, as far as the shared settings concern it. All methods must be thread-safe.
class SettingsTarget {
 public:
  virtual ~SettingsTarget() = default;

  virtual std::shared_ptr<const Control> store() const = 0;  // Null if there is no Synod cluster.
  virtual bool uses_stored_routes() const = 0;
  // Returns true if any certificate that the admin port accepts is an operator's.
  virtual bool TrustsAdminCertificates() = 0;

  // These two methods return once all workers obey. After an error, the previous routes stay.
  virtual void ApplyOverrides(const cluster::v1::SharedSettings& settings) = 0;
  virtual absl::Status ApplyRoutes(const std::string& text) = 0;
  // Returns the error that ApplyRoutes() would return, and changes nothing.
  virtual absl::Status CheckRoutes(const std::string& text) = 0;
  // Returns once all workers obey the changes that were made to the pools directly.
  virtual void AwaitWorkers() const = 0;
  // Receives the reason why the newest stored routes are not in effect, or OK.
  virtual void SetRoutesStatus(const absl::Status& status) = 0;

  // Fills in the pools and the digest of the configuration. Does not wait for the methods above.
  virtual void Describe(cluster::v1::BalancerReport& report) const = 0;
};

class SettingsFollower {
 public:
  // A balancer reports at least this often, and more often while a drained backend has calls.
  static constexpr absl::Duration kReportInterval = absl::Minutes(1);
  static constexpr absl::Duration kDrainReportInterval = absl::Seconds(5);

  // The pointers must outlive the follower.
  SettingsFollower(std::string name, SettingsTarget* target, Logger* log, const Clock* clock);
  // Removes the balancer from the store's list, so it must no longer be serving.
  ~SettingsFollower();

  // Must precede the first call of a client. If the store can be reached, returns once the balancer
  // is listed there and has applied the settings.
  void Synchronize();
  // Must be called once the balancer has bound its port.
  void Start();

  // Makes the follower apply `version` without waiting for a view, and report any local change.
  void Notify(uint64_t version = 0);

  // Returns what the follower would report now. The ID is empty unless the store has a report.
  cluster::v1::BalancerReport CurrentReport() const;
  // Returns the balancer's token for the store, if it has one. A login is expensive.
  std::string token() const;
  SettingsTarget& target() const { return target_; }

 private:
  // Returns the time until the next run is due.
  absl::Duration RunOnce();
  bool CanSynchronizeSoon() const;
  void FollowStore(const Control& store);
  absl::Status FetchSettings();
  void FollowRoutes();
  void CheckProposal();
  absl::Status ReportIfDue();
  void LogOutcome(const char* event, const absl::Status& status, absl::Status& previous);
  bool is_behind() const;

  SettingsTarget& target_;
  Logger* const log_;
  const Clock* const clock_;
  const std::string secret_;
  CallCanceler canceler_;

  // Accessed by one thread at a time.
  std::optional<StoreConnection> connection_;
  std::optional<std::string> cluster_uuid_;
  std::optional<cluster::v1::SharedSettings> settings_;  // Unset until they have been read.
  bool is_serving_ = false;
  bool has_replaced_predecessor_ = false;
  bool has_open_drain_ = false;  // As of `next_description_time_`.
  std::optional<cluster::v1::BalancerReport> sent_report_;
  MonotonicTime report_time_ = MonotonicTime::InfinitePast();
  MonotonicTime next_description_time_ = MonotonicTime::InfinitePast();
  MonotonicTime fetch_retry_time_ = MonotonicTime::InfinitePast();
  MonotonicTime report_retry_time_ = MonotonicTime::InfinitePast();
  MonotonicTime routes_retry_time_ = MonotonicTime::InfinitePast();
  absl::Status fetch_status_;
  absl::Status report_status_;
  absl::Status routes_status_;

  mutable absl::Mutex mutex_;
  cluster::v1::BalancerReport progress_ ABSL_GUARDED_BY(mutex_);  // All but the target's part.
  std::string token_ ABSL_GUARDED_BY(mutex_);
  uint64_t newest_version_ ABSL_GUARDED_BY(mutex_) = 0;
  bool has_news_ ABSL_GUARDED_BY(mutex_) = true;  // The report may have changed.

  ThreadWorker worker_{"settings"};
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_SETTINGS_FOLLOWER_H_
