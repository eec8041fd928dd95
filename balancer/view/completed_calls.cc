#include "balancer/view/completed_calls.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"

namespace synod::balancer {
namespace {

constexpr auto kFirstGenericId = static_cast<size_t>(MethodId::kFirstGeneric);
static_assert(static_cast<size_t>(etcd::Method::kReflectionV1Alpha) < kFirstGenericId);

// Returns true if `path` has the form /package.Service/Method.
bool IsMethodPath(absl::string_view path) {
  constexpr size_t kMaxPathBytes = 200;
  return path.size() <= kMaxPathBytes && absl::StartsWith(path, "/") &&
         std::ranges::count(path, '/') == 2 && std::ranges::all_of(path, [](unsigned char c) {
           return absl::ascii_isalnum(c) || c == '.' || c == '_' || c == '/';
         });
}

}  // namespace

const etcd::MethodInfo* FindClusterMethod(MethodId id) {
  return id < MethodId::kFirstGeneric ? &etcd::GetMethodInfo(static_cast<etcd::Method>(id))
                                      : nullptr;
}

absl::string_view MethodLabel(MethodId id, const std::vector<std::string>& generic_paths) {
  if (const etcd::MethodInfo* method = FindClusterMethod(id)) return method->path.substr(1);
  if (id == MethodId::kOther) return "other";
  const size_t index = static_cast<size_t>(id) - kFirstGenericId;
  return index < generic_paths.size() ? absl::string_view(generic_paths[index]).substr(1) : "";
}

MethodId GenericMethods::Find(absl::string_view path, bool exists, Cache& cache) {
  if (const auto found = cache.find(path); found != cache.end()) return found->second;
  if (!IsMethodPath(path)) return MethodId::kOther;
  const absl::MutexLock lock(&mutex_);
  const auto index =
      static_cast<size_t>(std::find(paths_.begin(), paths_.end(), path) - paths_.begin());
  if (index == paths_.size()) {
    if (!exists || index == kMaxMethods) return MethodId::kOther;
    paths_.emplace_back(path);
  }
  return cache[path] = static_cast<MethodId>(kFirstGenericId + index);
}

std::vector<std::string> GenericMethods::paths() const {
  const absl::MutexLock lock(&mutex_);
  return paths_;
}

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
