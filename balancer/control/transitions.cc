#include "balancer/control/transitions.h"

#include <algorithm>
#include <string>

#include "balancer/control/settings.h"

namespace synod::balancer {
namespace {

const Backend* Find(const View* view, const std::string& address) {
  if (view == nullptr) return nullptr;
  for (const Backend& backend : view->backends) {
    if (backend.address == address) return &backend;
  }
  return nullptr;
}

std::string LeaderName(const View* view) {
  return view != nullptr && view->leader ? view->backends[*view->leader].name : "";
}

}  // namespace

void LogTransitions(const View* before, const View& after, Logger& log) {
  const std::string previous_uuid = before == nullptr ? "" : before->cluster_uuid;
  if (previous_uuid != after.cluster_uuid) {
    (previous_uuid.empty() ? log.Info("cluster selected") : log.Warn("cluster changed"))
        .With("cluster_uuid", after.cluster_uuid)
        .With("previous", previous_uuid);
  }
  for (const Backend& backend : after.backends) {
    const Backend* old = Find(before, backend.address);
    // Ignore changes to the reason alone. A crashed node produces three reasons within a second.
    if (old != nullptr && old->state == backend.state && old->role == backend.role) continue;
    log.Info("backend state")
        .With("backend", backend.name)
        .With("address", backend.address)
        .With("role", BackendRoleName(backend.role))
        .With("state", BackendStateName(backend.state))
        .With("reason", backend.reason);
  }
  if (before == nullptr) return;
  for (const Backend& backend : before->backends) {
    if (Find(&after, backend.address) == nullptr) {
      log.Info("backend removed").With("backend", backend.name).With("address", backend.address);
    }
  }
  if (LeaderName(before) != LeaderName(&after)) {
    log.Info("leader changed")
        .With("leader", LeaderName(&after))
        .With("ballot", after.leader_ballot_round);
  }
  if (before->policy != after.policy || before->write_routing != after.write_routing) {
    log.Info("routing changed")
        .With("policy", after.policy)
        .With("write_routing", WriteRoutingName(after.write_routing));
  }
}

void BackendErrorLog::LogNew(const ObservedBackends& observed, Logger& log) {
  constexpr size_t kMaxRemembered = 4;
  std::erase_if(logged_, [&observed](const auto& entry) {
    const auto found = observed.find(entry.first);
    return found == observed.end() || found->second.error.empty();
  });
  for (const auto& [address, backend] : observed) {
    if (backend.error.empty()) continue;
    std::vector<std::string>& logged = logged_[address];
    if (std::find(logged.begin(), logged.end(), backend.error) != logged.end()) continue;
    if (logged.size() == kMaxRemembered) logged.erase(logged.begin());
    logged.push_back(backend.error);
    log.Warn("backend unreachable").With("address", address).With("error", backend.error);
  }
}

}  // namespace synod::balancer
