#include "balancer/control/core/replica_tracker.h"

#include <algorithm>
#include <utility>

namespace synod::balancer {
namespace {

// Returns the highest applied slot of any voter, or nullopt if no voter has reported one.
std::optional<uint64_t> HighestVoterSlot(const View& view) {
  std::optional<uint64_t> slot;
  for (const Backend& backend : view.backends) {
    if (backend.role != BackendRole::kVoter || backend.cluster_uuid != view.cluster_uuid) continue;
    slot = std::max(slot.value_or(0), backend.applied_slot);
  }
  return slot;
}

}  // namespace

void ReplicaTracker::Update(const ObservedBackends& observed, MonotonicTime now, View& view) {
  const std::optional<uint64_t> voter_slot = HighestVoterSlot(view);
  std::map<std::string, Progress> previous_progress = std::exchange(progress_, {});
  for (Backend& backend : view.backends) {
    if (backend.role != BackendRole::kNonVoting) continue;
    if (backend.state != BackendState::kReady && backend.state != BackendState::kEjected) continue;
    if (voter_slot) {
      Progress progress =
          previous_progress.try_emplace(backend.address, Progress{*voter_slot, now}).first->second;
      Advance(observed.at(backend.address), *voter_slot, now, progress);
      progress_.emplace(backend.address, progress);
      if (progress.is_caught_up) continue;
    }
    backend.state = BackendState::kUnhealthy;
    backend.reason = "catching up with the voters";
  }
}

void ReplicaTracker::Advance(const ObservedBackend& replica, uint64_t voter_slot, MonotonicTime now,
                             Progress& progress) {
  const absl::Duration lag = replica.view_receive_time - progress.round_start_time;
  // The voters' slot can be lower than the target after the balancer has switched clusters.
  if (replica.view->applied_slot < std::min(progress.target_slot, voter_slot)) {
    if (lag > kFallenBehindLag) progress.is_caught_up = false;
    return;
  }
  if (lag <= kCaughtUpLag) progress.is_caught_up = true;
  progress.target_slot = voter_slot;
  progress.round_start_time = now;
}

}  // namespace synod::balancer
