#include "balancer/control/evidence_collector.h"

#include <utility>

namespace synod::balancer {
namespace {

using diagnosis::Observation;

// BackendMonitor disconnects from a silent node, so the view of a connected node is current.
Observation Observe(const Backend& backend, const ObservedBackend& observed) {
  Observation observation{
      .address = backend.address, .reason = backend.reason, .view = observed.view_message};
  if (!observed.connected || !observed.has_cluster_service) {
    observation.state = Observation::State::kUnreachable;
    observation.is_connecting = !observed.connected && observed.error.empty();
    if (!observed.error.empty()) observation.reason = observed.error;
  } else if (backend.state == BackendState::kDraining) {
    observation.state = Observation::State::kDrained;
  } else if (backend.state != BackendState::kReady) {
    observation.state = Observation::State::kAvoided;
  }
  return observation;
}

}  // namespace

diagnosis::Evidence EvidenceCollector::Update(const View& view, const ObservedBackends& observed,
                                              MonotonicTime now) {
  diagnosis::Evidence evidence{.observations = {}, .generic = view.generic};
  const std::map<std::string, Record> previous = std::exchange(records_, {});
  for (const Backend& backend : view.backends) {
    const auto found = observed.find(backend.address);
    Observation& observation = evidence.observations.emplace_back(
        found == observed.end() ? Observe(backend, {}) : Observe(backend, found->second));
    const auto record = previous.find(backend.address);
    const bool is_unchanged = record != previous.end() && record->second.state == observation.state;
    const MonotonicTime start_time = is_unchanged ? record->second.start_time : now;
    records_[backend.address] = {observation.state, start_time};
    observation.duration = now - start_time;
  }
  return evidence;
}

}  // namespace synod::balancer
