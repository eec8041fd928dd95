// Implements etcd's periodic and revision-based auto-compaction. Only the leader starts
// compactions, but every member samples the current revision so that a new leader can continue the
// schedule.
//
// In a sharded cluster, only the root compacts, and the other shards follow. The root's revision
// keeps up with the busiest shard, so a retention in revisions refers to that shard's writes.
//
// Source: etcd, server/etcdserver/api/v3compactor.
// Thread safety: runs on the group's workers.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_COMPACTOR_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_COMPACTOR_H_

#include <deque>
#include <functional>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "services/replication/group/group.h"

namespace synod::cluster {

class Compactor {
 public:
  // Amount of history to retain. One of the fields must be nonzero.
  struct Retention {
    // The compactor checks for work ten times per period, and at least every six minutes.
    absl::Duration period{};
    kv::Revision revisions = 0;  // The compactor checks for work every five minutes.
  };

  // The compactor must remain alive until the group has stopped.
  Compactor(const Retention& retention, group::Group* group);

 private:
  void SampleRevision();
  // Returns the revision to compact to, or zero if no compaction is due.
  kv::Revision NextCompactRevision() const;
  void Compact(const paxos::Ballot& ballot, kv::Revision revision, std::function<void()> done);

  const Retention retention_;
  group::Group* const group_;
  const group::Group::Deps& deps_;
  const absl::Duration check_interval_;
  std::deque<kv::Revision> revision_samples_;  // Samples within the retention period.
  kv::Revision compacted_revision_ = 0;        // Last revision that this member compacted to.
  MonotonicTime last_compaction_time_;         // Initially the time of construction.
  absl::Duration compaction_delay_;            // Time from the last compaction to the next.
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_COMPACTOR_H_
