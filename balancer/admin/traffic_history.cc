#include "balancer/admin/traffic_history.h"

#include <algorithm>
#include <numeric>
#include <utility>

namespace synod::balancer {
namespace {

std::optional<Percentiles> PercentilesOf(const LatencyHistogram& histogram) {
  if (histogram.Count() == 0) return std::nullopt;
  return Percentiles{histogram.Quantile(0.5), histogram.Quantile(0.99)};
}

// `method` is null in generic mode. Clients of the etcd API can provoke every code but UNAVAILABLE
// and DATA_LOSS, so the nodes judge the other codes themselves.
double ServerErrorFraction(const etcd::MethodInfo* method, const CallCounts& counts) {
  constexpr uint64_t kMinErrors = 3;
  using enum absl::StatusCode;
  const auto count = [&](absl::StatusCode code) {
    return counts.by_code[static_cast<size_t>(code)];
  };
  uint64_t errors = count(kUnavailable) + count(kDataLoss);
  if (method == nullptr) errors += count(kUnknown) + count(kInternal) + count(kDeadlineExceeded);
  if (errors < kMinErrors) return 0;
  return static_cast<double>(errors) /
         static_cast<double>(std::reduce(counts.by_code.begin(), counts.by_code.end()));
}

Traffic ToTraffic(const CallCountsByMethod& by_method, absl::Duration period) {
  CallCounts all;
  double error_fraction = 0;
  LatencyHistogram reads;
  LatencyHistogram writes;
  for (const auto& [id, counts] : by_method) {
    all += counts;
    const etcd::MethodInfo* const method = FindClusterMethod(id);
    error_fraction = std::max(error_fraction, ServerErrorFraction(method, counts));
    // Password hashing is slow on purpose.
    if (method != nullptr && method->method == etcd::Method::kAuthenticate) continue;
    const MethodClass method_class = method == nullptr ? MethodClass::kRead : method->kind;
    if (method_class == MethodClass::kRead) reads += counts.latency;
    if (method_class == MethodClass::kWrite) writes += counts.latency;
  }
  Traffic traffic{.max_server_error_fraction = error_fraction,
                  .read_latency = PercentilesOf(reads),
                  .write_latency = PercentilesOf(writes)};
  for (size_t i = 0; i < kStatusCodeCount; ++i) {
    if (all.by_code[i] == 0) continue;
    const double rate = static_cast<double>(all.by_code[i]) / absl::ToDoubleSeconds(period);
    traffic.calls_per_second += rate;
    const auto code = static_cast<absl::StatusCode>(i);
    if (code == absl::StatusCode::kOk || code == absl::StatusCode::kCancelled) continue;
    traffic.errors_per_second += rate;
    traffic.errors_per_second_by_code[code] = rate;
  }
  return traffic;
}

}  // namespace

Traffic TrafficSample::Of(const std::string& backend) const {
  const auto found = by_backend.find(backend);
  return found == by_backend.end() ? Traffic() : found->second;
}

void TrafficHistory::Update(const View& view, CallCountsByMethod unrouted_calls,
                            absl::Duration now) {
  const absl::MutexLock lock(&mutex_);
  if (now - update_time_ < kUpdateInterval / 2) return;  // Bounds the number of increments.
  Increment& increment = increments_.emplace_back(Increment{std::exchange(update_time_, now), now});
  const auto add = [&](const std::string& name, CallCountsByMethod& previous,
                       CallCountsByMethod current) {
    for (const auto& [id, counts] : current) {
      if (counts.by_code != previous[id].by_code)
        (increment.by_backend[name][id] += counts) -= previous[id];
    }
    previous = std::move(current);
  };
  add(kNoBackendLabel, totals_[nullptr], std::move(unrouted_calls));
  for (const Backend& backend : view.backends)
    add(backend.name, totals_[backend.stats], backend.stats->completed.Sum());
  // A backend can leave the view and return with the same counters for as long as they have another
  // owner.
  std::erase_if(totals_, [](const auto& entry) { return entry.first.use_count() == 1; });

  if (now - sample_time_ >= kSampleInterval) {
    samples_.push_back(SummarizeSince(std::exchange(sample_time_, now)));
    while (samples_.front().end_time <= now - kRetention) samples_.pop_front();
  }
  while (increments_.front().end_time <= now - kRecentPeriod) increments_.pop_front();
}

TrafficSample TrafficHistory::Recent() const {
  const absl::MutexLock lock(&mutex_);
  return SummarizeSince(update_time_ - kRecentPeriod);
}

std::vector<TrafficSample> TrafficHistory::samples() const {
  const absl::MutexLock lock(&mutex_);
  return {samples_.begin(), samples_.end()};
}

std::optional<cluster::v1::Condition> TrafficHistory::ErrorCondition() const {
  static constexpr double kMaxErrorFraction = 0.05;
  const absl::MutexLock lock(&mutex_);
  const auto last_normal =
      std::find_if(samples_.rbegin(), samples_.rend(), [](const TrafficSample& sample) {
        return sample.total.max_server_error_fraction <= kMaxErrorFraction;
      });
  if (last_normal - samples_.rbegin() < 2) return std::nullopt;
  const absl::Duration duration = update_time_ - std::prev(last_normal)->end_time;
  cluster::v1::Condition condition;
  condition.set_kind(cluster::v1::Condition::HIGH_ERROR_RATE);
  condition.set_value(samples_.back().total.max_server_error_fraction);
  condition.set_duration_ms(static_cast<uint64_t>(absl::ToInt64Milliseconds(duration)));
  return condition;
}

TrafficSample TrafficHistory::SummarizeSince(absl::Duration time) const {
  absl::Duration period;
  CallCountsByMethod total;
  std::map<std::string, CallCountsByMethod> by_backend;
  for (const Increment& increment : increments_) {
    if (increment.end_time <= time) continue;
    period += increment.end_time - increment.start_time;
    for (const auto& [name, by_method] : increment.by_backend) {
      for (const auto& [id, counts] : by_method) {
        total[id] += counts;
        by_backend[name][id] += counts;
      }
    }
  }
  TrafficSample sample{update_time_, ToTraffic(total, period), {}};
  for (const auto& [name, by_method] : by_backend)
    sample.by_backend[name] = ToTraffic(by_method, period);
  return sample;
}

}  // namespace synod::balancer
