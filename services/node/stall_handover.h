// Decides when a leader that is damaged, or whose applier or disk reads are stuck, transfers its
// leadership, and to which voter. The consensus core handles a stuck log.
//
// A voter that has recently been slow is not eligible, so a load or a fault that slows all members
// does not pass the leadership around.
//
// Deterministic. Not thread-safe.
#ifndef SYNOD_SERVICES_NODE_STALL_HANDOVER_H_
#define SYNOD_SERVICES_NODE_STALL_HANDOVER_H_

#include <array>
#include <map>

#include "absl/time/time.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "services/node/condition_tracker.h"

namespace synod::node {

class StallHandover {
 public:
  explicit StallHandover(absl::Duration stall_timeout);

  // Returns the voter that should take over now, or NodeId() if there is none. Call this every
  // ConditionTracker::kSampleInterval, also on a follower.
  NodeId Update(const HealthSample& sample, bool is_leader);

 private:
  const absl::Duration timeout_;
  std::map<NodeId, MonotonicTime> ineligible_until_;
  std::array<Slot, 2> earlier_chosen_;  // From the last two samples, oldest first.
  MonotonicTime next_attempt_time_ = MonotonicTime::InfinitePast();
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_STALL_HANDOVER_H_
