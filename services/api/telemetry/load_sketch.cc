#include "services/api/telemetry/load_sketch.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "absl/types/span.h"
#include "common/base/random.h"

namespace synod::api {
namespace {

// Keeps a burst from hiding the light traffic that follows it.
constexpr double kMaxInitialThreshold = 4;

// Returns a prefix of all keys in `range`. All pages of a list have the same result.
absl::string_view SampledPrefix(const kv::KeyRange& range) {
  const absl::string_view key = range.key.substr(0, LoadSketch::kMaxNameBytes);
  const absl::string_view end = range.range_end;
  if (end.empty()) return key;
  if (end == absl::string_view("\0", 1)) return {};
  const auto size = static_cast<size_t>(std::ranges::mismatch(key, end).in1 - key.begin());
  const bool ends_after_prefix =
      size < key.size() && size + 1 == end.size() && static_cast<char>(key[size] + 1) == end[size];
  return key.substr(0, ends_after_prefix ? size + 1 : size);
}

absl::InlinedVector<std::string, 1> SampleKeys(absl::Span<kv::KeyRange> ranges, Random& random) {
  absl::InlinedVector<std::string, 1> keys(std::min(ranges.size(), LoadSketch::kMaxKeysPerSample));
  for (size_t i = 0; i < keys.size(); ++i) {
    if (keys.size() < ranges.size())
      std::swap(ranges[i], ranges[random.Between(i, ranges.size() - 1)]);
    keys[i] = std::string(SampledPrefix(ranges[i]));
  }
  return keys;
}

}  // namespace

void LoadSketch::Record(MonotonicTime now, const Traffic& traffic,
                        absl::FunctionRef<Source()> describe) {
  Random random(next_seed_++);
  const double priority = traffic.weight() / (1 - random.NextDouble());
  const bool starts_interval = absl::ToInt64Nanoseconds(now.SinceOrigin()) >= end_ns_;
  if (priority <= (starts_interval ? 0 : threshold_.load())) return;
  Source source = describe();
  Insert({priority, std::make_shared<Sample>(
                        Sample{.time = now,
                               .traffic = traffic,
                               .method = source.method,
                               .is_write = source.is_write,
                               .client = std::move(source.client),
                               .user = std::string(source.user.substr(0, kMaxNameBytes)),
                               .keys = SampleKeys(absl::MakeSpan(source.ranges), random)})});
}

void LoadSketch::Insert(Entry entry) {
  const MonotonicTime now = entry.sample->time;
  absl::MutexLock lock(&mutex_);
  if (intervals_.empty() || now >= intervals_.back().end) StartInterval(now);
  Interval& interval = intervals_.back();
  if (entry.priority <= interval.threshold) return;
  interval.heap.push_back(std::move(entry));
  std::ranges::push_heap(interval.heap, std::greater(), &Entry::priority);
  if (interval.heap.size() <= kSamplesPerInterval) return;
  std::ranges::pop_heap(interval.heap, std::greater(), &Entry::priority);
  threshold_ = interval.threshold = interval.heap.back().priority;
  interval.heap.pop_back();
}

// Under steady load, starting near the previous threshold avoids most samples that would be
// dropped.
void LoadSketch::StartInterval(MonotonicTime now) {
  const bool is_busy = !intervals_.empty() && now < intervals_.back().end + kInterval &&
                       intervals_.back().heap.size() == kSamplesPerInterval;
  threshold_ = is_busy ? std::min(threshold_ * 3 / 4, kMaxInitialThreshold) : 0;
  intervals_.push_back({now + kInterval, threshold_});
  if (intervals_.front().end <= now - kMaxWindow) intervals_.pop_front();
  end_ns_ = absl::ToInt64Nanoseconds(intervals_.back().end.SinceOrigin());
}

void LoadSketch::Visit(MonotonicTime start,
                       absl::FunctionRef<void(const Sample&, double count)> visit) const {
  std::vector<Interval> intervals;
  {
    absl::MutexLock lock(&mutex_);
    for (const Interval& interval : intervals_) {
      if (interval.end > start) intervals.push_back(interval);
    }
  }
  for (const Interval& interval : intervals) {
    for (const auto& [priority, sample] : interval.heap) {
      if (sample->time >= start)
        visit(*sample, std::max(1.0, interval.threshold / sample->traffic.weight()));
    }
  }
}

}  // namespace synod::api
