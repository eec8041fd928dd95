#include "balancer/control/core/load_weights.h"

#include <algorithm>
#include <cmath>
#include <utility>

namespace synod::balancer {
namespace {

constexpr double kMeanScaledWeight = 1000;
constexpr double kMaxScaledWeight = 10 * kMeanScaledWeight;
constexpr double kMinScaledWeight = kMeanScaledWeight / 100;

// Returns 0 if the report is not usable.
double WeightFromLoad(const LoadReport& load) {
  const double qps = load.requests_per_second;
  if (!(qps > 0) || !(load.utilization > 0)) return 0;
  const double weight =
      qps / (load.utilization + load.errors_per_second / qps * LoadWeights::kErrorPenalty);
  return std::isfinite(weight) ? weight : 0;
}

}  // namespace

void LoadWeights::Update(const ObservedBackends& observed, absl::Span<const Backend> backends,
                         MonotonicTime now) {
  if (now - last_update_time_ < kUpdatePeriod) return;
  last_update_time_ = now;
  std::erase_if(reports_, [&](const auto& report) { return observed.count(report.first) == 0; });
  for (const auto& [address, backend] : observed) {
    if (!backend.connected) reports_.erase(address);  // Wait kBlackoutPeriod again on reconnect.
    if (!backend.connected || !backend.view) continue;
    const NodeView& view = *backend.view;
    AddReport(address, {view.requests_per_second, view.errors_per_second, view.cpu_utilization},
              backend.view_receive_time);
  }
  slow_addresses_.clear();
  for (const Backend& backend : backends) {
    if (const auto load = backend.stats->load_report.Take()) AddReport(backend.address, *load, now);
    if (backend.score.relative_latency > kSlowFactor) slow_addresses_.insert(backend.address);
  }
  MaybePublishWeights(now);
}

void LoadWeights::AddReport(const std::string& address, const LoadReport& load,
                            MonotonicTime time) {
  const double weight = WeightFromLoad(load);
  if (weight <= 0) return;
  Report& report = reports_.try_emplace(address, Report{time, time}).first->second;
  if (time - report.last_report_time > kExpirationPeriod) report.first_report_time = time;
  report.last_report_time = time;
  report.weight = weight;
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
