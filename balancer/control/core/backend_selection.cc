#include "balancer/control/core/backend_selection.h"

#include <algorithm>
#include <utility>

namespace synod::balancer {
namespace {

bool PassesHealthChecks(const ObservedBackends& observed, const std::string& address) {
  const auto found = observed.find(address);
  if (found == observed.end() || !found->second.connected) return false;
  return found->second.health == Health::kServing || found->second.health == Health::kUnknown;
}

}  // namespace

void BackendQuota::Share::Set(size_t count) {
  const absl::MutexLock lock(&quota_.mutex_);
  quota_.used_ = quota_.used_ - std::exchange(count_, count) + count;
}

size_t BackendQuota::Share::Request(size_t count) {
  const absl::MutexLock lock(&quota_.mutex_);
  const size_t room = quota_.limit_ - std::min(quota_.limit_, quota_.used_);
  const size_t granted = std::min(count, count_ + room);
  quota_.used_ = quota_.used_ - std::exchange(count_, granted) + granted;
  return granted;
}

BackendSelection SelectBackends(const DiscoveredBackends& listed,
                                const std::vector<std::string>& in_use,
                                const ObservedBackends& observed, BackendQuota::Share& share) {
  BackendSelection selection;
  DiscoveredBackends& backends = selection.backends;
  std::vector<const DiscoveredBackends::value_type*> newcomers;
  for (const auto& entry : listed) {
    const auto& [address, attributes] = entry;
    if (!std::ranges::binary_search(in_use, address)) {
      // An expired backend that has been dropped never returns, because another server may have
      // taken over its address.
      if (!attributes.has_expired) newcomers.push_back(&entry);
    } else if (!attributes.has_expired || PassesHealthChecks(observed, address)) {
      backends.insert(backends.end(), entry);
    }
  }

  const size_t wanted = backends.size() + newcomers.size();
  const size_t granted = share.Request(wanted);
  for (size_t i = 0; backends.size() < granted; ++i) backends.insert(*newcomers[i]);
  selection.excess_count = wanted - backends.size();
  return selection;
}

}  // namespace synod::balancer
