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

  // Keeps the previous offset while no other voter is connected, or while one has not been
  // measured. Of two medians, every member chooses the earlier one.
  void Update(const std::map<NodeId, PeerSample>& peers, bool is_voter) {
    std::vector<absl::Duration> offsets;
    if (is_voter) offsets.push_back(absl::ZeroDuration());
    for (const auto& [id, peer] : peers) {
      if (!peer.is_connected || !peer.is_voter) continue;
      // The error of a measurement is up to half of its round trip.
      if (peer.round_trip == absl::ZeroDuration() || peer.round_trip > kMaxRoundTrip) return;
      offsets.push_back(peer.clock_offset);
    }
    if (offsets.size() <= (is_voter ? 1 : 0) && !peers.empty()) return;
    std::ranges::sort(offsets);
    offset_seconds_ = offsets.empty() ? 0 : absl::ToInt64Seconds(offsets[(offsets.size() - 1) / 2]);
  }

 private:
  static constexpr absl::Duration kMaxRoundTrip = absl::Seconds(2);

  const Clock& local_;
  std::atomic<int64_t> offset_seconds_{0};
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CLUSTER_CLOCK_H_
