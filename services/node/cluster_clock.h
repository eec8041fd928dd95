// A clock that follows the median of the voters' wall clocks, so that the members agree on the time
// although a minority of their clocks is wrong. The local clock may be the wrong one, so Wall()
// returns cluster::kUnknownTime until it has been compared with those of the peers.
//
// Thread safety: thread-safe, but Update() must not be called concurrently with itself.
#ifndef SYNOD_SERVICES_NODE_CLUSTER_CLOCK_H_
#define SYNOD_SERVICES_NODE_CLUSTER_CLOCK_H_

#include <atomic>
#include <cstdint>
#include <map>
#include <optional>

#include "common/base/clock.h"
#include "services/node/condition_tracker.h"
#include "services/replication/interface/cluster_time.h"

namespace synod::node {

class ClusterClock final : public Clock {
 public:
  // How long a quorum whose clocks disagree waits for the other voters before it picks a time.
  static constexpr absl::Duration kMaxUndecidedTime = absl::Seconds(1);

  // `local` must outlive this clock.
  explicit ClusterClock(const Clock* local) : local_(*local) {}

  MonotonicTime Monotonic() const override { return local_.Monotonic(); }
  absl::Time Wall() const override {
    return is_known_ ? local_.Wall() + absl::Seconds(offset_seconds_.load())
                     : cluster::kUnknownTime;
  }
  bool is_known() const { return is_known_; }

  // `is_voter` describes this member, which `voter_count` then includes. Of two medians, every
  // member chooses the earlier one.
  //
  // If the median depends on the voters that have not been measured, the previous offset is kept.
  // Without one, the clock follows a peer that knows the time, or else the median of a quorum.
  void Update(const std::map<NodeId, PeerSample>& peers, bool is_voter, size_t voter_count);

 private:
  void SetOffset(absl::Duration offset);

  const Clock& local_;
  std::atomic<int64_t> offset_seconds_{0};
  std::atomic<bool> is_known_{false};
  std::optional<MonotonicTime> undecided_since_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CLUSTER_CLOCK_H_
