#include "balancer/control/core/ejection.h"

#include <algorithm>
#include <set>

namespace synod::balancer {

void OutlierDetector::UpdateEjections(const std::vector<Candidate>& candidates,
                                      size_t min_active_backends, MonotonicTime now,
                                      bool is_saturated) {
  std::set<absl::string_view> addresses;
  for (const Candidate& candidate : candidates) addresses.insert(candidate.address);
  std::erase_if(records_, [&](const auto& record) { return !addresses.contains(record.first); });
  size_t active_count = 0;
  std::vector<std::pair<double, const Candidate*>> failing_backends;
  for (const Candidate& candidate : candidates) {
    Record& record = records_[candidate.address];
    if (is_saturated && record.ejected && record.serves_most_calls) {
      record.ejection_end_time = now;
      record.needed_until = now + kNeededTime;
    }
    ExpireEjectionOrDecayMultiplier(record, *candidate.stats, now);
    if (record.ejected) continue;
    if (candidate.is_voter) ++active_count;
    const uint32_t failures = candidate.stats->consecutive_failures.load(std::memory_order_relaxed);
    if (options_.consecutive_failures == 0) continue;
    const bool is_needed = is_saturated || now < record.needed_until;
    if (failures >= options_.consecutive_failures) {
      failing_backends.emplace_back(failures, &candidate);
    } else if (candidate.excess_error_rate >=
               (is_needed ? kMinExcessErrorRateIfNeeded : kMinExcessErrorRate)) {
      failing_backends.emplace_back(candidate.excess_error_rate, &candidate);
    }
  }
  std::stable_sort(failing_backends.begin(), failing_backends.end(),
                   [](const auto& a, const auto& b) { return a.first > b.first; });
  for (const auto& [failures, candidate] : failing_backends) {
    if (candidate->is_voter) {
      if (active_count <= min_active_backends) continue;
      --active_count;
    }
    Record& record = records_[candidate->address];
    ++record.multiplier;  // Repeated ejections last longer.
    record.ejected = true;
    record.serves_most_calls = failures < kMinExcessErrorRateIfNeeded;
    record.ejection_end_time =
        now + std::min(record.multiplier * options_.base_time, options_.max_time);
  }
}

bool OutlierDetector::IsEjected(const std::string& address) const {
  const auto found = records_.find(address);
  return found != records_.end() && found->second.ejected;
}

void OutlierDetector::ExpireEjectionOrDecayMultiplier(Record& record, BackendStats& stats,
                                                      MonotonicTime now) {
  if (record.ejected) {
    if (now < record.ejection_end_time) return;
    record.ejected = false;
    record.next_decay_time = now + kDecayInterval;
    // Reset the count so that old failures do not immediately eject the backend again.
    stats.consecutive_failures.store(0, std::memory_order_relaxed);
  } else if (record.multiplier > 0 && now >= record.next_decay_time) {
    --record.multiplier;
    record.next_decay_time = now + kDecayInterval;
  }
}

}  // namespace synod::balancer
