#include "balancer/control/transitions.h"

#include <algorithm>
#include <string>

#include "balancer/control/core/settings.h"

namespace synod::balancer {
namespace {

const Backend* FindBackendByAddress(const View* view, const std::string& address) {
  if (view == nullptr) return nullptr;
  for (const Backend& backend : view->backends) {
    if (backend.address == address) return &backend;
  }
  return nullptr;
}

std::string LeaderName(const View* view) {
  return view != nullptr && view->leader_index ? view->backends[*view->leader_index].name : "";
}

}  // namespace

void LogTransitions(const View* old_view, const View& new_view, Logger& log) {
  const std::string previous_uuid = old_view == nullptr ? "" : old_view->cluster_uuid;
  if (previous_uuid != new_view.cluster_uuid) {
    (previous_uuid.empty() ? log.Info("cluster selected") : log.Warn("cluster changed"))
        .With("cluster_uuid", new_view.cluster_uuid)
        .With("previous", previous_uuid);
  }
  for (const Backend& backend : new_view.backends) {
    const Backend* old_backend = FindBackendByAddress(old_view, backend.address);
    // Do not log if only `backend.reason` has changed, because the reason can change three times
    // within a second when a node crashes.
    if (old_backend != nullptr && old_backend->state == backend.state &&
        old_backend->role == backend.role)
      continue;
    LogEntry entry = log.Info("backend state");
    entry.With("backend", backend.name).With("address", backend.address);
    if (!new_view.generic) entry.With("role", BackendRoleName(backend.role));
    entry.With("state", BackendStateName(backend.state)).With("reason", backend.reason);
  }
  if (old_view == nullptr) return;
  for (const Backend& backend : old_view->backends) {
    if (FindBackendByAddress(&new_view, backend.address) == nullptr) {
      log.Info("backend removed").With("backend", backend.name).With("address", backend.address);
    }
  }
  if (LeaderName(old_view) != LeaderName(&new_view)) {
    log.Info("leader changed")
        .With("leader", LeaderName(&new_view))
        .With("ballot", new_view.leader_ballot_round);
  }
  if (old_view->policy != new_view.policy || old_view->write_routing != new_view.write_routing) {
    log.Info("routing changed")
        .With("policy", new_view.policy)
        .With("write_routing", WriteRoutingName(new_view.write_routing));
  }
}

void BackendErrorLog::LogNewErrors(const ObservedBackends& observed, Logger& log) {
  constexpr size_t kMaxErrorsPerBackend = 4;
  std::erase_if(logged_errors_, [&observed](const auto& entry) {
    const auto found = observed.find(entry.first);
    return found == observed.end() || found->second.error.empty();
  });
  for (const auto& [address, backend] : observed) {
    if (backend.error.empty()) continue;
    std::vector<std::string>& logged_errors = logged_errors_[address];
    if (std::find(logged_errors.begin(), logged_errors.end(), backend.error) != logged_errors.end())
      continue;
    if (logged_errors.size() == kMaxErrorsPerBackend) logged_errors.erase(logged_errors.begin());
    logged_errors.push_back(backend.error);
    log.Warn("backend unreachable").With("address", address).With("error", backend.error);
  }
}

}  // namespace synod::balancer
