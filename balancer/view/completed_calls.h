// Counts the status codes and latencies of completed calls by method.
//
// Each worker writes to its own counters, which are allocated when the worker first completes a
// call of the method. The counters for one worker and method take 1.7 KiB.
//
// Thread safety: CompletedCalls is thread-safe and lock-free.
#ifndef SYNOD_BALANCER_VIEW_COMPLETED_CALLS_H_
#define SYNOD_BALANCER_VIEW_COMPLETED_CALLS_H_

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/etcd/methods.h"
#include "common/metrics/log_linear_histogram.h"
#include "common/thread/sharded_counter.h"

namespace synod::balancer {

// Maps request paths to a bounded set of metric labels.
//
// The methods of a Synod cluster have fixed IDs. In generic mode, a method gets an ID once a
// backend has proved that the method exists, so that a client cannot fill the set with invented
// paths. All remaining calls share the label "other".

// The IDs below kFirstGeneric are the values of etcd::Method.
enum class MethodId : uint8_t { kFirstGeneric = 127, kOther = 255 };
inline constexpr size_t kMethodIdCount = 256;

// Returns the method of a Synod cluster that has this ID, or null.
const etcd::MethodInfo* FindClusterMethod(MethodId id);

// Returns a label such as "etcdserverpb.KV/Range". `generic_paths` is from GenericMethods::paths().
// Returns an empty string if the ID was assigned after that call.
absl::string_view MethodLabel(MethodId id, const std::vector<std::string>& generic_paths);

// The methods that have an ID in generic mode. Thread-safe.
class GenericMethods {
 public:
  static constexpr size_t kMaxMethods =
      static_cast<size_t>(MethodId::kOther) - static_cast<size_t>(MethodId::kFirstGeneric);

  // One thread's copy of the IDs, which avoids locking for known methods.
  using Cache = absl::flat_hash_map<std::string, MethodId>;

  // Returns the ID of `path`. If the path has none, assigns one if `exists` is true, the path is
  // well formed, and an ID is free. Otherwise returns kOther.
  MethodId Find(absl::string_view path, bool exists, Cache& cache);

  // Returns the paths in the order of their IDs.
  std::vector<std::string> paths() const;

 private:
  mutable absl::Mutex mutex_;
  std::vector<std::string> paths_ ABSL_GUARDED_BY(mutex_);
};

// Covers 1 us to about a minute. A quantile of 8 us or more is accurate to within 12.5%. With this
// unit, 1 ms times any power of two is a bucket boundary, as in a node's histograms.
using LatencyHistogram =
    LogLinearHistogram</*BucketsPerDoubling=*/8, /*Doublings=*/24, /*UnitsPerSecond=*/1'024'000>;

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
