#include "services/node/stall_handover.h"

#include <algorithm>
#include <utility>

namespace synod::node {
namespace {

// A peer is slow once its stall exceeds the timeout divided by this number. Its report is one
// sample old, so the timeout spans at least this many samples.
constexpr int kSlowPeerDivisor = 3;
// For how many timeouts a slow peer, or the target of an earlier attempt, remains ineligible.
constexpr int kIneligibleTimeouts = 10;

}  // namespace

StallHandover::StallHandover(absl::Duration stall_timeout)
    : timeout_(std::max(stall_timeout, kSlowPeerDivisor * ConditionTracker::kSampleInterval)) {}

NodeId StallHandover::Update(const HealthSample& sample, bool is_leader) {
  // The peers' reports are one sample old, so they are compared with an even older local slot.
  const Slot min_chosen = earlier_chosen_[0];
  earlier_chosen_ = {earlier_chosen_[1], sample.chosen};
  const MonotonicTime eligible_time = sample.time + kIneligibleTimeouts * timeout_;
  std::erase_if(ineligible_until_, [&](const auto& entry) { return entry.second <= sample.time; });
  for (const auto& [id, peer] : sample.peers) {
    if (peer.state_stall > timeout_ / kSlowPeerDivisor) ineligible_until_[id] = eligible_time;
  }
  const bool is_stalled = sample.state_stall > timeout_;
  if (!is_leader || !(is_stalled || sample.damage.is_impaired()) ||
      sample.time < next_attempt_time_)
    return {};
  NodeId successor;
  std::pair<bool, bool> lowest_cost;
  for (const auto& [id, peer] : sample.peers) {
    // A peer that runs a release without probes reports no slot.
    const bool is_in_sync = peer.chosen >= min_chosen || (peer.runs_other_build && !peer.chosen);
    const bool is_responsive = peer.is_connected && peer.round_trip < timeout_ / kSlowPeerDivisor;
    if (!peer.is_voter || !is_in_sync || !is_responsive || ineligible_until_.contains(id)) continue;
    // An intact peer is preferred, but a damaged leader is still better than a stalled one.
    const std::pair cost(peer.is_damaged, peer.is_arbiter);
    if ((peer.is_damaged && !is_stalled) || (successor && cost >= lowest_cost)) continue;
    successor = id;
    lowest_cost = cost;
  }
  if (!successor) return {};
  ineligible_until_[successor] = eligible_time;
  next_attempt_time_ = sample.time + timeout_;
  return successor;
}

}  // namespace synod::node
