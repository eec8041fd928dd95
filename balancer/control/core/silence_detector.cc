#include "balancer/control/core/silence_detector.h"

#include <algorithm>

namespace synod::balancer {

std::set<std::string> SilenceDetector::Update(const ObservedBackends& observed) {
  std::erase_if(records_, [&](const auto& record) { return !observed.contains(record.first); });
  const MonotonicTime previous_receive_time = latest_receive_time_;
  for (const auto& [address, backend] : observed) {
    if (!backend.view) continue;
    latest_receive_time_ = std::max(latest_receive_time_, backend.view_receive_time);
  }
  const absl::Duration gap = std::min(latest_receive_time_ - previous_receive_time, kMaxCountedGap);
  std::set<std::string> silent_addresses;
  for (const auto& [address, backend] : observed) {
    if (!backend.connected || !backend.view) continue;
    const auto [entry, is_new] = records_.try_emplace(address);
    Record& record = entry->second;
    if (is_new || record.view_receive_time != backend.view_receive_time) {
      record = {backend.view_receive_time, absl::ZeroDuration()};
    } else {
      record.silence += gap;
    }
    if (record.silence >= kTimeout) silent_addresses.insert(address);
  }
  return silent_addresses;
}

}  // namespace synod::balancer
