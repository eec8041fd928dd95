#include "services/node/cluster_clock.h"

#include <algorithm>
#include <vector>

namespace synod::node {
namespace {

constexpr absl::Duration kTolerance = absl::Seconds(2);

// Returns the measured offsets of the voters in ascending order. The error of a measurement is up
// to half of its round trip.
std::vector<absl::Duration> VoterOffsets(const std::map<NodeId, PeerSample>& peers, bool is_voter,
                                         absl::Duration max_round_trip) {
  std::vector<absl::Duration> offsets;
  if (is_voter) offsets.push_back(absl::ZeroDuration());
  for (const auto& [id, peer] : peers) {
    if (peer.is_voter && peer.clock_offset && peer.round_trip <= max_round_trip)
      offsets.push_back(*peer.clock_offset);
  }
  std::ranges::sort(offsets);
  return offsets;
}

}  // namespace

void ClusterClock::Update(const std::map<NodeId, PeerSample>& peers, bool is_voter,
                          size_t voter_count) {
  const auto is_quorum = [voter_count](const std::vector<absl::Duration>& offsets) {
    return offsets.size() > voter_count / 2 && offsets.size() <= voter_count;
  };
  if (const auto offsets = VoterOffsets(peers, is_voter, kTolerance); is_quorum(offsets)) {
    // Whatever the clocks of the other voters show, the median lies between these two.
    const size_t latest = (voter_count - 1) / 2;
    const size_t earliest = latest - (voter_count - offsets.size());
    if (offsets[latest] - offsets[earliest] <= kTolerance) return SetOffset(offsets[latest]);
  }
  if (is_known_) return;

  // A peer may have measured the missing voters before they went down.
  for (const auto& [id, peer] : peers) {
    if (peer.is_voter && peer.cluster_clock_offset) return SetOffset(*peer.cluster_clock_offset);
  }

  // Nothing shows which clock is right. A quorum must serve, so its members at least agree.
  const auto offsets = VoterOffsets(peers, is_voter, absl::InfiniteDuration());
  if (!is_quorum(offsets)) return undecided_since_.reset();
  if (!undecided_since_) undecided_since_ = Monotonic();
  if (Monotonic() - *undecided_since_ >= kMaxUndecidedTime)
    SetOffset(offsets[(offsets.size() - 1) / 2]);
}

void ClusterClock::SetOffset(absl::Duration offset) {
  offset_seconds_ = absl::ToInt64Seconds(offset);
  is_known_ = true;
}

}  // namespace synod::node
