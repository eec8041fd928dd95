// A clock that follows the median of the voters' wall clocks, so that the members agree on the time
// although a minority of their clocks is wrong.
//
// Thread safety: thread-safe, but Update() must not be called concurrently with itself.
#ifndef SYNOD_SERVICES_NODE_CLUSTER_CLOCK_H_
#define SYNOD_SERVICES_NODE_CLUSTER_CLOCK_H_

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <map>
#include <vector>

#include "common/base/clock.h"
#include "services/node/condition_tracker.h"

namespace synod::node {

class ClusterClock final : public Clock {
 public:
  // `local` must outlive this clock.
  explicit ClusterClock(const Clock* local) : local_(*local) {}

  MonotonicTime Monotonic() const override { return local_.Monotonic(); }
  absl::Time Wall() const override { return local_.Wall() + absl::Seconds(offset_seconds_.load()); }

  // `is_voter` describes this member, which `voter_count` then includes. Keeps the previous offset
  // if the median depends on the voters that have not been measured. Of two medians, every member
  // chooses the earlier one.
  void Update(const std::map<NodeId, PeerSample>& peers, bool is_voter, size_t voter_count) {
    std::vector<absl::Duration> offsets;
    if (is_voter) offsets.push_back(absl::ZeroDuration());
    for (const auto& [id, peer] : peers) {
      // The error of a measurement is up to half of its round trip.
      if (peer.is_voter && peer.round_trip > absl::ZeroDuration() && peer.round_trip <= kTolerance)
        offsets.push_back(peer.clock_offset);
    }
    if (offsets.size() <= voter_count / 2 || offsets.size() > voter_count) return;
    std::ranges::sort(offsets);
    const size_t latest = (voter_count - 1) / 2;
    const size_t earliest = latest - (voter_count - offsets.size());
    if (offsets[latest] - offsets[earliest] <= kTolerance)
      offset_seconds_ = absl::ToInt64Seconds(offsets[latest]);
  }

 private:
  static constexpr absl::Duration kTolerance = absl::Seconds(2);

  const Clock& local_;
  std::atomic<int64_t> offset_seconds_{0};
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CLUSTER_CLOCK_H_
