// Counts the status codes and latencies of completed calls by method.
//
// Each worker writes to its own counters, which are allocated when the worker first completes a
// call of the method. The counters for one worker and method take 1.7 KiB.
//
// Thread-safe and lock-free.
#ifndef SYNOD_BALANCER_VIEW_COMPLETED_CALLS_H_
#define SYNOD_BALANCER_VIEW_COMPLETED_CALLS_H_

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "balancer/view/latency_histogram.h"
#include "balancer/view/method_labels.h"
#include "balancer/view/sharded_counter.h"

namespace synod::balancer {

inline constexpr size_t kStatusCodeCount =
    static_cast<size_t>(absl::StatusCode::kUnauthenticated) + 1;

// Takes the place of the backend's name for calls that ended without a backend.
inline constexpr char kNoBackendLabel[] = "none";

struct CallCounts {
  CallCounts& operator+=(const CallCounts& other);
  CallCounts& operator-=(const CallCounts& other);

  std::array<uint64_t, kStatusCodeCount> by_code = {};
  LatencyHistogram latency;
};

using CallCountsByMethod = std::map<MethodId, CallCounts>;

class CompletedCalls {
 public:
  // `code` must be a valid gRPC status code. `latency` is nullopt if the call was not timed.
  void Record(MethodId method, absl::StatusCode code, std::optional<absl::Duration> latency);

  // Returns the totals of all workers. No count ever decreases.
  CallCountsByMethod Sum() const;

 private:
  // Owns a T that is created on first use.
  template <class T>
  class Lazy {
   public:
    ~Lazy() { delete get(); }
    T* get() const { return object_.load(std::memory_order_acquire); }
    T& GetOrCreate() {
      T* existing = get();
      if (existing != nullptr) return *existing;
      auto created = std::make_unique<T>();
      return object_.compare_exchange_strong(existing, created.get()) ? *created.release()
                                                                      : *existing;
    }

   private:
    std::atomic<T*> object_{nullptr};
  };

  struct alignas(64) Counters {
    std::atomic<uint64_t> sum_us{0};
    std::array<std::atomic<uint64_t>, kStatusCodeCount> by_code = {};
    std::array<std::atomic<uint64_t>, LatencyHistogram::kBucketCount> buckets = {};
  };
  using Shard = std::array<Lazy<Counters>, kMethodIdCount>;

  std::array<Lazy<Shard>, ShardedCounter::kShardCount> shards_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_COMPLETED_CALLS_H_
