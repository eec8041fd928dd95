#include "balancer/control/core/load_weights.h"

#include <algorithm>
#include <cmath>
#include <utility>
#include <vector>

#include "balancer/policies/slow_threshold.h"

namespace synod::balancer {
namespace {

constexpr double kMeanScaledWeight = 1000;
constexpr double kMaxScaledWeight = 10 * kMeanScaledWeight;
constexpr double kMinScaledWeight = kMeanScaledWeight / 100;

// Returns 0 if the view has no usable load report.
double WeightFromLoad(const NodeView& view) {
  const double qps = view.requests_per_second;
  if (!(qps > 0) || !(view.cpu_utilization > 0)) return 0;
  const double weight =
      qps / (view.cpu_utilization + view.errors_per_second / qps * LoadWeights::kErrorPenalty);
  return std::isfinite(weight) ? weight : 0;
}

std::set<std::string> FindSlowAddresses(const StatsByAddress& stats, MonotonicTime now) {
  std::map<std::string, absl::Duration> latency_by_address;
  std::vector<absl::Duration> latencies;
  for (const auto& [address, backend_stats] : stats) {
    const auto latency = backend_stats->ForClass(MethodClass::kRead).latency.Estimate(now);
    if (!latency) continue;
    latency_by_address[address] = *latency;
    latencies.push_back(*latency);
  }
  if (latencies.empty()) return {};
  const absl::Duration threshold = SlowThreshold(absl::MakeSpan(latencies));
  std::set<std::string> slow_addresses;
  for (const auto& [address, latency] : latency_by_address) {
    if (latency > threshold) slow_addresses.insert(address);
  }
  return slow_addresses;
}

}  // namespace

void LoadWeights::Update(const ObservedBackends& observed, const StatsByAddress& stats,
                         MonotonicTime now) {
  if (now - last_update_time_ < kUpdatePeriod) return;
  last_update_time_ = now;
  std::erase_if(reports_, [&](const auto& report) { return observed.count(report.first) == 0; });
  for (const auto& [address, backend] : observed) {
    if (!backend.connected) reports_.erase(address);  // Wait kBlackoutPeriod again on reconnect.
    if (!backend.connected || !backend.view || WeightFromLoad(*backend.view) <= 0) continue;
    Report& report =
        reports_.try_emplace(address, Report{backend.view_receive_time, backend.view_receive_time})
            .first->second;
    if (backend.view_receive_time - report.last_report_time > kExpirationPeriod)
      report.first_report_time = backend.view_receive_time;
    report.last_report_time = backend.view_receive_time;
    report.weight = WeightFromLoad(*backend.view);
  }
  slow_addresses_ = FindSlowAddresses(stats, now);
  MaybePublishWeights(now);
}

void LoadWeights::MaybePublishWeights(MonotonicTime now) {
  auto new_weights = ComputeScaledWeights(now);
  const bool within_threshold =
      std::equal(new_weights.begin(), new_weights.end(), weights_.begin(), weights_.end(),
                 [](const auto& a, const auto& b) {
                   const double old_weight = b.second;
                   return a.first == b.first &&
                          std::abs(a.second - old_weight) <= kChangeThreshold * old_weight;
                 });
  if (!within_threshold) weights_ = std::move(new_weights);
}

std::map<std::string, uint32_t> LoadWeights::ComputeScaledWeights(MonotonicTime now) const {
  const auto is_usable = [now](const Report& report) {
    return now - report.first_report_time >= kBlackoutPeriod &&
           now - report.last_report_time <= kExpirationPeriod;
  };
  double sum = 0;
  double usable_count = 0;
  for (const auto& [address, report] : reports_) {
    if (!is_usable(report)) continue;
    sum += report.weight;
    ++usable_count;
  }
  std::map<std::string, uint32_t> weights;
  if (usable_count < 2) return weights;
  for (const auto& [address, report] : reports_) {
    if (!is_usable(report)) continue;
    const double scaled_weight = slow_addresses_.contains(address)
                                     ? kMinScaledWeight
                                     : report.weight / (sum / usable_count) * kMeanScaledWeight;
    weights[address] = static_cast<uint32_t>(
        std::lround(std::clamp(scaled_weight, kMinScaledWeight, kMaxScaledWeight)));
  }
  return weights;
}

}  // namespace synod::balancer
