// Raises the cluster version (kv/model/cluster_version.h) once all members have supported the new
// version for a configured delay. Until then, the operator can roll the members back. A new cluster
// has no older release to return to, so it does not wait for the delay.
//
// Only the leader proposes the new version, but every member tracks the delay, so that a leader
// change does not restart it.
//
// The check cannot rule out that a member is rolled back or added just before the proposal is
// chosen. That is safe, because such a member cannot decode the proposal and stops.
//
// Thread safety: runs on the group's workers.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_UPGRADE_FINALIZER_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_UPGRADE_FINALIZER_H_

#include <optional>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "services/replication/cluster/membership/cluster_identity.h"
#include "services/replication/cluster/status/status_cache.h"
#include "services/replication/group/group.h"
#include "services/replication/interface/upgrade_readiness.h"

namespace synod::cluster {

// Tracks how long all members have supported the new version. Not thread-safe.
class FinalizationTimer {
 public:
  // An infinite `delay` leaves the finalization to the operator.
  explicit FinalizationTimer(absl::Duration delay) : delay_(delay) {}

  // Records the readiness at `now`, and returns whether the upgrade should be finalized. An
  // outdated member restarts the delay. An unreachable member only postpones the finalization.
  // `is_new_cluster` skips the delay unless a member has ever been outdated.
  bool Update(const UpgradeReadiness& readiness, bool is_new_cluster, MonotonicTime now);

 private:
  const absl::Duration delay_;
  std::optional<MonotonicTime> ready_since_;
  bool has_seen_outdated_member_ = false;
};

class UpgradeFinalizer {
 public:
  struct Options {
    absl::Duration delay;  // See FinalizationTimer.
    absl::Duration poll_interval;
  };

  // All dependencies must outlive the finalizer.
  struct Deps {
    group::Group* group;
    const StatusCache* status_cache;
    const ClusterIdentity* identity;
  };

  // The finalizer must remain alive until the group has stopped.
  UpgradeFinalizer(const Options& options, const Deps& deps);

 private:
  // Polls until the cluster has reached the newest version that this release supports.
  void Poll();
  void SchedulePoll(absl::Duration delay);
  void Propose(const NodeStatus& status);

  const Options options_;
  const Deps deps_;
  const group::Group::Deps& group_deps_;
  FinalizationTimer timer_;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_UPGRADE_FINALIZER_H_
