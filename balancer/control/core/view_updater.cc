#include "balancer/control/core/view_updater.h"

#include <algorithm>
#include <utility>

#include "balancer/view/saturation.h"
#include "common/base/check.h"

namespace synod::balancer {
namespace {

void UpdateGates(const View& view, int fixed_limit, MonotonicTime now) {
  std::vector<BackendGate*> gates;
  for (const Backend& backend : view.backends) gates.push_back(&backend.stats->gate);
  BackendGate::UpdateAll(gates, fixed_limit, now);
}

}  // namespace

std::shared_ptr<const View> ViewUpdater::Update(const DesiredState& desired,
                                                const ObservedBackends& observed, MonotonicTime now,
                                                const std::function<void(View&)>& complete) {
  if (!inputs_.generic) inputs_.cluster.Update(observed, desired.seeds);  // Synod backends only.
  SyncStats(desired.seeds);
  UpdateSilentNodes(observed);
  inputs_.desired = desired;
  const ObservedBackends previously_observed = std::exchange(inputs_.observed, observed);
  built_view_.reset();
  return BuildNext(previously_observed, now, complete);
}

std::shared_ptr<const View> ViewUpdater::Refresh(MonotonicTime now,
                                                 const std::function<void(View&)>& complete) {
  // The state of a Synod node also depends on the time.
  SYNOD_CHECK(inputs_.generic && built_view_.has_value());
  return BuildNext(inputs_.observed, now, complete);
}

std::shared_ptr<const View> ViewUpdater::BuildNext(const ObservedBackends& previously_observed,
                                                   MonotonicTime now,
                                                   const std::function<void(View&)>& complete) {
  const DesiredState& desired = inputs_.desired;
  inputs_.now = now;
  if (latest_view_ != nullptr) load_weights_.Update(inputs_.observed, latest_view_->backends, now);
  const bool is_rebuilt = RebuildIfOutdated();
  auto view = std::make_shared<View>(*built_view_);
  replica_tracker_.Update(inputs_.observed, now, *view);
  if (is_rebuilt && latest_view_ != nullptr) {
    ResetFailuresOnReconnect(*view);
    if (!view->generic) UpdateLag(previously_observed, *view);
    RecordDepartures(now);
  }

  // A worker that has not received the new view yet may still start a call.
  constexpr absl::Duration kMinDepartureTime = absl::Seconds(1);
  std::erase_if(departures_, [&](const auto& entry) {
    return now - entry.first >= kMinDepartureTime && entry.second.stats->in_flight() == 0;
  });
  for (const auto& [time, backend] : departures_) view->departed_backends.push_back(backend);

  scorer_.Update(now, *view);
  if (view->generic) UpdateGates(*view, desired.settings.max_calls_per_backend, now);
  const auto is_starting = [](const Backend& b) { return b.slow_start_time.has_value(); };
  if (is_rebuilt || std::ranges::any_of(latest_view_->backends, is_starting))
    UpdateSlowStart(*view, now);
  UpdateEjections(*view, now);
  if (complete != nullptr) complete(*view);
  const bool same_routing = latest_view_ != nullptr && HasSameRouting(*latest_view_, *view);
  view->version = (latest_view_ == nullptr ? 0 : latest_view_->version) + (same_routing ? 0 : 1);
  latest_view_ = std::move(view);
  return latest_view_;
}

bool ViewUpdater::RebuildIfOutdated() {
  std::set<std::string> ejected;
  for (const auto& [address, stats] : inputs_.stats) {
    if (outlier_detector_.IsEjected(address)) ejected.insert(address);
  }
  if (built_view_ && inputs_.ejected == ejected && inputs_.load_weights == load_weights_.weights())
    return false;
  inputs_.ejected = std::move(ejected);
  inputs_.load_weights = load_weights_.weights();
  built_view_ = BuildView(inputs_);
  return true;
}

// Operators need to see a backend for as long as it has open calls, even after it has left.
void ViewUpdater::RecordDepartures(MonotonicTime now) {
  for (const Backend& backend : latest_view_->backends) {
    if (inputs_.stats.contains(backend.address)) continue;
    departures_.emplace_back(now, Backend{.name = backend.name,
                                          .address = backend.address,
                                          .state = BackendState::kDraining,
                                          .reason = "has left the pool, but still has open calls",
                                          .role = BackendRole::kNonMember,
                                          .is_drained = true,
                                          .discovery_revision = backend.discovery_revision,
                                          .weight = std::nullopt,
                                          .zone = backend.zone,
                                          .quorum_contact_age = absl::ZeroDuration(),
                                          .stats = backend.stats});
  }
}

// Keeps one BackendStats for each seed address and member address. Drops the stats of all other
// addresses.
void ViewUpdater::SyncStats(const std::vector<std::string>& seeds) {
  if (inputs_.generic && seeds == inputs_.desired.seeds) return;
  std::set<std::string> addresses(seeds.begin(), seeds.end());
  for (const Member& member : inputs_.cluster.members()) {
    addresses.insert(member.client_addresses.begin(), member.client_addresses.end());
  }
  std::erase_if(inputs_.stats, [&](const auto& entry) { return !addresses.contains(entry.first); });
  for (const std::string& address : addresses) {
    auto& stats = inputs_.stats[address];
    if (stats == nullptr) stats = std::make_shared<BackendStats>();
  }
}

// Also clears the failure count of each node whose silence has ended, so that the node is not
// ejected for the calls that timed out in the meantime.
void ViewUpdater::UpdateSilentNodes(const ObservedBackends& observed) {
  std::set<std::string> silent = silence_detector_.Update(observed);
  for (const auto& [address, stats] : inputs_.stats) {
    if (inputs_.silent.contains(address) && !silent.contains(address)) {
      stats->consecutive_failures.store(0, std::memory_order_relaxed);
    }
  }
  inputs_.silent = std::move(silent);
}

// Clears the failure count of each backend that has just reconnected. Otherwise, the backend would
// be ejected for calls that failed while it was down or unresponsive.
void ViewUpdater::ResetFailuresOnReconnect(const View& view) {
  for (const Backend& backend : view.backends) {
    if (backend.state != BackendState::kReady) continue;
    const Backend* const before = latest_view_->Find(backend.address);
    const bool was_disconnected = before != nullptr && before->state == BackendState::kConnecting;
    if (was_disconnected) backend.stats->consecutive_failures.store(0, std::memory_order_relaxed);
  }
}

// Nodes report at different times. Each report is compared only with earlier reports, because a
// later report would make every node of a busy cluster appear to lag.
void ViewUpdater::UpdateLag(const ObservedBackends& previously_observed, View& view) const {
  uint64_t highest_slot = 0;
  for (const Backend& backend : latest_view_->backends) {
    if (backend.cluster_uuid == view.cluster_uuid)
      highest_slot = std::max(highest_slot, backend.applied_slot);
  }
  for (Backend& backend : view.backends) {
    const auto before = previously_observed.find(backend.address);
    const Backend* const old_backend = latest_view_->Find(backend.address);
    if (backend.applied_slot == 0 || backend.cluster_uuid != view.cluster_uuid ||
        before == previously_observed.end() || old_backend == nullptr) {
      continue;
    }
    const ObservedBackend& observed = inputs_.observed.at(backend.address);
    const bool is_between_reports = observed.connected &&
                                    !inputs_.silent.contains(backend.address) &&
                                    observed.view_receive_time == before->second.view_receive_time;
    backend.lag_slots = is_between_reports
                            ? old_backend->lag_slots
                            : highest_slot - std::min(highest_slot, backend.applied_slot);
  }
}

// Slow start needs a warm backend to take the remaining calls. It therefore does not apply to the
// backends that become ready together, as they do when the balancer starts.
void ViewUpdater::UpdateSlowStart(View& view, MonotonicTime now) {
  MonotonicTime earliest = now;
  for (const Backend& backend : view.backends) {
    if (backend.state != BackendState::kReady) {
      ready_times_.erase(backend.address);
    } else {
      earliest = std::min(earliest, ready_times_.try_emplace(backend.address, now).first->second);
    }
  }
  std::erase_if(ready_times_,
                [&](const auto& entry) { return !inputs_.stats.contains(entry.first); });
  if (IsSaturated(view)) return;
  for (Backend& backend : view.backends) {
    const auto found = ready_times_.find(backend.address);
    if (found != ready_times_.end() && now - found->second < view.slow_start &&
        found->second - earliest >= view.slow_start / 2) {
      backend.slow_start_time = found->second;
    }
  }
}

// Runs outlier detection. The result does not affect `view`. It takes effect at the
// next Update().
void ViewUpdater::UpdateEjections(const View& view, MonotonicTime now) {
  std::vector<OutlierDetector::Candidate> candidates;
  for (const Backend& backend : view.backends) {
    const bool is_ready_or_ejected =
        backend.state == BackendState::kReady || backend.state == BackendState::kEjected;
    if (is_ready_or_ejected) {
      candidates.push_back({backend.address, backend.stats, backend.role == BackendRole::kVoter,
                            backend.score.current_excess_error_rate});
    }
  }
  outlier_detector_.UpdateEjections(candidates, MinActiveBackends(view), now, IsSaturated(view));
}

}  // namespace synod::balancer
