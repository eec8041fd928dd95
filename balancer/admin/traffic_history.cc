#include "balancer/admin/traffic_history.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "absl/strings/match.h"

namespace synod::balancer {
namespace {

std::optional<Percentiles> PercentilesOf(const LatencyHistogram& histogram) {
  if (histogram.Count() == 0) return std::nullopt;
  return Percentiles{histogram.Quantile(0.5), histogram.Quantile(0.99)};
}

double FractionOf(const CallCounts& counts, uint64_t affected) {
  constexpr uint64_t kMinSignificantCount = 5;
  if (affected < kMinSignificantCount) return 0;
  const uint64_t total = std::reduce(counts.by_code.begin(), counts.by_code.end());
  return static_cast<double>(affected) / static_cast<double>(std::max(total, affected));
}

// `method` is null in generic mode. A client of the etcd API can provoke any status code, even
// UNAVAILABLE by setting a short deadline. Its errors therefore count only while backends fail.
uint64_t CountServerErrors(const etcd::MethodInfo* method, const CallCounts& counts,
                           bool has_backend_failures) {
  using enum absl::StatusCode;
  const auto count = [&](absl::StatusCode code) {
    return counts.by_code[static_cast<size_t>(code)];
  };
  const uint64_t errors = count(kUnavailable) + count(kDataLoss) + count(kDeadlineExceeded);
  if (method == nullptr) return errors + count(kUnknown) + count(kInternal);
  return has_backend_failures ? errors : 0;
}

// Considers only the KV service, because other methods, such as those that hash a password, may be
// slow by design.
uint64_t CountSlowCalls(const etcd::MethodInfo* method, const CallCounts& counts,
                        absl::Duration threshold) {
  if (method == nullptr || !absl::StartsWith(method->path, "/etcdserverpb.KV/") ||
      threshold <= absl::ZeroDuration()) {
    return 0;
  }
  const size_t bucket =
      LatencyHistogram::BucketOf(static_cast<uint64_t>(absl::ToInt64Nanoseconds(threshold)));
  return counts.latency.Count() - counts.latency.CountBelow(bucket + 1);
}

Traffic ToTraffic(const CallCountsByMethod& by_method, absl::Duration period) {
  CallCounts all;
  LatencyHistogram reads;
  LatencyHistogram writes;
  for (const auto& [id, counts] : by_method) {
    all += counts;
    const etcd::MethodInfo* const method = FindClusterMethod(id);
    // Password hashing is slow on purpose.
    if (method != nullptr && method->method == etcd::Method::kAuthenticate) continue;
    const MethodClass method_class = method == nullptr ? MethodClass::kRead : method->kind;
    if (method_class == MethodClass::kRead) reads += counts.latency;
    if (method_class == MethodClass::kWrite) writes += counts.latency;
  }
  Traffic traffic{.read_latency = PercentilesOf(reads), .write_latency = PercentilesOf(writes)};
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

// Adds the calls that have completed since `previous` to `increments[label]`.
void AddIncrement(const std::string& label, CallCountsByMethod current,
                  CallCountsByMethod& previous,
                  std::map<std::string, CallCountsByMethod>& increments) {
  for (const auto& [id, counts] : current) {
    if (counts.by_code != previous[id].by_code) (increments[label][id] += counts) -= previous[id];
  }
  previous = std::move(current);
}

void KeepBusiest(size_t count, std::map<std::string, Traffic>& by_backend) {
  if (by_backend.size() <= count) return;
  std::vector<std::map<std::string, Traffic>::iterator> entries;
  for (auto entry = by_backend.begin(); entry != by_backend.end(); ++entry)
    entries.push_back(entry);
  std::ranges::stable_sort(entries, std::greater(),
                           [](const auto& entry) { return entry->second.calls_per_second; });
  for (size_t i = count; i < entries.size(); ++i) by_backend.erase(entries[i]);
}

}  // namespace

Traffic TrafficSample::Of(const std::string& backend) const {
  const auto found = by_backend.find(backend);
  return found == by_backend.end() ? Traffic() : found->second;
}

std::set<std::string> BackendsInRotation(const View& view) {
  std::set<std::string> addresses;
  const bool needs_last_resort = view.ReadyVoterCount() == 0;
  for (const Backend& backend : view.backends) {
    if (backend.state == BackendState::kReady || (needs_last_resort && backend.is_last_resort))
      addresses.insert(backend.address);
  }
  return addresses;
}

void TrafficHistory::Update(const View& view, CallCountsByMethod unrouted_calls,
                            MonotonicTime now) {
  UpdateShards({{/*name=*/"", &view, std::move(unrouted_calls)}}, now);
}

void TrafficHistory::UpdateIdle(CallCountsByMethod unrouted_calls, MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  if (now - update_time_ < kUpdateInterval / 2) return;
  Increment& increment = BeginIncrement(now);
  AddIncrement(kNoBackendLabel, std::move(unrouted_calls), unrouted_totals_[""],
               increment.by_backend);
  EndIncrement(now);
}

void TrafficHistory::UpdateShards(std::vector<Shard> shards, MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  if (now - update_time_ < kUpdateInterval / 2) return;  // Bounds the number of increments.
  Increment& increment = BeginIncrement(now);
  auto previous_unrouted = std::exchange(unrouted_totals_, {});
  std::set<std::string> rotation;
  uint64_t failures = 0;
  for (Shard& shard : shards) {
    const auto add = [&](const std::string& backend, CallCountsByMethod& previous,
                         CallCountsByMethod current) {
      AddIncrement(shard.name.empty() ? backend : shard.name, std::move(current), previous,
                   increment.by_backend);
    };
    add(kNoBackendLabel, unrouted_totals_[shard.name] = std::move(previous_unrouted[shard.name]),
        std::move(shard.unrouted_calls));
    for (const Backend& backend : shard.view->backends) {
      add(backend.name, totals_[backend.stats], backend.stats->completed.Sum());
      failures += backend.stats->failures_total.load(std::memory_order_relaxed);
    }
    rotation.merge(BackendsInRotation(*shard.view));
  }
  increment.has_backend_failures = failures > backend_failures_;
  backend_failures_ = failures;
  if (!std::ranges::includes(rotation, rotation_)) departure_time_ = now;
  rotation_ = std::move(rotation);
  // A backend can leave the view and return with the same counters for as long as they have an
  // owner.
  std::erase_if(totals_, [](const auto& entry) { return entry.first.expired(); });
  EndIncrement(now);
}

TrafficHistory::Increment& TrafficHistory::BeginIncrement(MonotonicTime now) {
  return increments_.emplace_back(Increment{std::exchange(update_time_, now), now});
}

void TrafficHistory::EndIncrement(MonotonicTime now) {
  if (now - sample_time_ >= kSampleInterval) {
    samples_.push_back(SummarizeSince(std::exchange(sample_time_, now)));
    KeepBusiest(kMaxSampledBackends, samples_.back().by_backend);
    while (samples_.front().end_time <= now - kRetention) samples_.pop_front();
  }
  while (increments_.front().end_time <= now - kRecentPeriod) increments_.pop_front();
}

TrafficSample TrafficHistory::Recent() const {
  const absl::MutexLock lock(&mutex_);
  // The increment in which a backend has left is used only until there is a later one.
  if (departure_time_ == update_time_) return SummarizeSince(increments_.back().start_time);
  return SummarizeSince(std::max(update_time_ - kRecentPeriod, departure_time_));
}

std::vector<TrafficSample> TrafficHistory::samples() const {
  const absl::MutexLock lock(&mutex_);
  return {samples_.begin(), samples_.end()};
}

std::vector<cluster::v1::Condition> TrafficHistory::Conditions() const {
  using cluster::v1::Condition;
  constexpr double kMaxNormalFraction = 0.05;
  const absl::MutexLock lock(&mutex_);
  std::vector<Condition> conditions;
  for (const auto& [kind, fraction] :
       {std::pair(Condition::HIGH_ERROR_RATE, &TrafficSample::max_server_error_fraction),
        std::pair(Condition::SLOW_REQUESTS, &TrafficSample::max_slow_fraction)}) {
    size_t first = samples_.size();
    while (first > 0 && samples_[first - 1].*fraction > kMaxNormalFraction) --first;
    if (samples_.size() - first < 2) continue;
    Condition& condition = conditions.emplace_back();
    condition.set_kind(kind);
    condition.set_value(samples_.back().*fraction);
    condition.set_duration_ms(
        static_cast<uint64_t>(absl::ToInt64Milliseconds(update_time_ - samples_[first].end_time)));
  }
  return conditions;
}

TrafficSample TrafficHistory::SummarizeSince(MonotonicTime time) const {
  absl::Duration period;
  bool has_backend_failures = false;
  CallCountsByMethod total;
  std::map<std::string, CallCountsByMethod> by_backend;
  for (const Increment& increment : increments_) {
    if (increment.end_time <= time) continue;
    has_backend_failures |= increment.has_backend_failures;
    period += increment.end_time - increment.start_time;
    for (const auto& [name, by_method] : increment.by_backend) {
      for (const auto& [id, counts] : by_method) {
        total[id] += counts;
        by_backend[name][id] += counts;
      }
    }
  }
  TrafficSample sample{update_time_, ToTraffic(total, period), {}};
  for (const auto& [id, counts] : total) {
    const etcd::MethodInfo* const method = FindClusterMethod(id);
    const double failed =
        FractionOf(counts, CountServerErrors(method, counts, has_backend_failures));
    const double slow = FractionOf(counts, CountSlowCalls(method, counts, slow_threshold_));
    sample.max_server_error_fraction = std::max(sample.max_server_error_fraction, failed);
    sample.max_slow_fraction = std::max(sample.max_slow_fraction, slow);
  }
  for (const auto& [name, by_method] : by_backend)
    sample.by_backend[name] = ToTraffic(by_method, period);
  return sample;
}

}  // namespace synod::balancer
