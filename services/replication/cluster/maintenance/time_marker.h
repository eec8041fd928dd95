// Decides when the leader adds a mark to the time index (kv/mvcc/time_index.h), and which marks it
// erases. A store without writes gets no marks after its first.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_TIME_MARKER_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_TIME_MARKER_H_

#include <cstddef>
#include <cstdint>
#include <optional>

#include "absl/time/time.h"
#include "common/base/clock.h"
#include "services/replication/cluster/membership/cluster_identity.h"
#include "services/replication/group/group.h"
#include "services/store/kv/mvcc/time_index.h"
#include "services/store/kv/read_view.h"

namespace synod::cluster {

class TimeMarker {
 public:
  // The index is reduced to kMaxMarks with the first mark of a process, and then periodically.
  static constexpr size_t kMaxMarks = kv::kMaxTimeMarks;
  static constexpr size_t kMarksPerThinning = 128;
  // After a quiet period, this many marks need not wait for the interval.
  static constexpr int kMaxBurst = 4;

  // `interval` is the time between marks under continuous writes. `clock` must outlive the marker.
  TimeMarker(absl::Duration interval, const Clock* clock) : interval_(interval), clock_(*clock) {}

  // Calls Poll() and proposes the results while this member is the leader. In a new cluster, the
  // first mark dates all writes from now on. The marker and `identity` must remain alive until
  // `group` has stopped.
  void Start(group::Group* group, const ClusterIdentity* identity);

  // Returns the request that is due, if any. A lost request is replaced within the interval. `view`
  // must be current. May read from the disk.
  std::optional<kv::MarkTimeRequest> Poll(const kv::ReadView& view);

 private:
  struct Observation {
    kv::Revision revision = 0;
    int64_t time_ms = 0;
  };

  Observation Observe(const kv::ReadView& view) const;

  const absl::Duration interval_;
  const Clock& clock_;
  // The last observation before the writes that the next mark covers.
  std::optional<Observation> start_;
  // The latest revision that is known to have a mark.
  kv::Revision marked_revision_ = 0;
  // The earliest time of the next mark. Each mark advances it by one interval. After a quiet
  // period, it is far enough in the past to allow kMaxBurst marks without a pause.
  std::optional<MonotonicTime> next_mark_time_;
  size_t mark_count_ = 0;
  paxos::Ballot ballot_;
  // The chosen slot when this member was first seen leading at `ballot_`. It is at or after the
  // marks of all earlier leaders.
  Slot inherited_slot_;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_TIME_MARKER_H_
