#include "balancer/view/completed_calls.h"

namespace synod::balancer {

CallCounts& CallCounts::operator+=(const CallCounts& other) {
  for (size_t i = 0; i < kStatusCodeCount; ++i) by_code[i] += other.by_code[i];
  latency += other.latency;
  return *this;
}

CallCounts& CallCounts::operator-=(const CallCounts& other) {
  for (size_t i = 0; i < kStatusCodeCount; ++i) by_code[i] -= other.by_code[i];
  latency -= other.latency;
  return *this;
}

void CompletedCalls::Record(MethodId method, absl::StatusCode code,
                            std::optional<absl::Duration> latency) {
  Shard& shard = shards_[ShardedCounter::LocalShardIndex()].GetOrCreate();
  Counters& counters = shard[static_cast<size_t>(method)].GetOrCreate();
  counters.by_code[static_cast<size_t>(code)].fetch_add(1, std::memory_order_relaxed);
  if (!latency) return;
  const auto nanoseconds = static_cast<uint64_t>(absl::ToInt64Nanoseconds(*latency));
  counters.buckets[LatencyHistogram::BucketOf(nanoseconds)].fetch_add(1, std::memory_order_relaxed);
  counters.sum_us.fetch_add((nanoseconds + 500) / 1000, std::memory_order_relaxed);
}

CallCountsByMethod CompletedCalls::Sum() const {
  CallCountsByMethod sums;
  for (const Lazy<Shard>& shard : shards_) {
    if (shard.get() == nullptr) continue;
    for (size_t method = 0; method < kMethodIdCount; ++method) {
      const Counters* const counters = (*shard.get())[method].get();
      if (counters == nullptr) continue;
      CallCounts& sum = sums[static_cast<MethodId>(method)];
      for (size_t i = 0; i < kStatusCodeCount; ++i) sum.by_code[i] += counters->by_code[i];
      for (size_t i = 0; i < LatencyHistogram::kBucketCount; ++i)
        sum.latency.buckets[i] += counters->buckets[i];
      sum.latency.sum_us += counters->sum_us;
    }
  }
  return sums;
}

}  // namespace synod::balancer
