// A bounded sample of the recent traffic between this member and its clients.
//
// The sketch uses priority sampling (Duffield, Lund and Thorup, "Priority sampling for estimation
// of arbitrary subset sums", JACM 2007). The priority of a sample is its weight divided by a random
// fraction, and each interval keeps the highest priorities. Sums are unbiased, and exact unless the
// interval or its predecessor is full. Traffic that outweighs the threshold always counts exactly.
// Names have no influence on the selection, so random keys cannot displace other clients.
//
// Thread safety: thread-safe. Traffic that is not sampled takes no lock.
#ifndef SYNOD_SERVICES_API_TELEMETRY_LOAD_SKETCH_H_
#define SYNOD_SERVICES_API_TELEMETRY_LOAD_SKETCH_H_

#include <atomic>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/inlined_vector.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/methods.h"
#include "services/store/kv/model/key_range.h"

namespace synod::api {

// Returns the measure by which load is sampled and ranked.
constexpr double LoadWeight(double calls, double bytes) {
  constexpr double kBytesPerCall = 4096;
  return calls + bytes / kBytesPerCall;
}

// A call, a message of a stream, or a piece of a response.
struct Traffic {
  int calls = 1;  // 0 for a piece.
  size_t request_bytes = 0;
  size_t response_bytes = 0;

  double weight() const {
    return LoadWeight(calls, static_cast<double>(request_bytes + response_bytes));
  }
};

class LoadSketch {
 public:
  static constexpr absl::Duration kMaxWindow = absl::Minutes(1);
  static constexpr absl::Duration kInterval = absl::Seconds(5);
  static constexpr size_t kSamplesPerInterval = 256;
  static constexpr size_t kMaxNameBytes = 128;    // Longer keys and user names are truncated.
  static constexpr size_t kMaxKeysPerSample = 4;  // Chosen at random if a call has more.

  // Describes where traffic comes from. The views must be valid until Record() returns.
  struct Source {
    etcd::Method method = {};
    bool is_write = false;
    std::string client = {};
    absl::string_view user = {};
    absl::InlinedVector<kv::KeyRange, kMaxKeysPerSample> ranges = {};
  };

  struct Sample {
    MonotonicTime time;
    Traffic traffic;
    etcd::Method method;
    bool is_write;
    std::string client;
    std::string user;
    absl::InlinedVector<std::string, 1> keys;  // A range appears as the common prefix of its keys.
  };

  explicit LoadSketch(uint64_t seed) : next_seed_(seed) {}

  // Counts `traffic`. Calls `describe` only if the traffic is sampled.
  void Record(MonotonicTime now, const Traffic& traffic, absl::FunctionRef<Source()> describe);

  // Visits the samples from `start` on, each with the number of equal events that it represents.
  // `start` must be within kMaxWindow of the present. `visit` does not delay Record().
  void Visit(MonotonicTime start, absl::FunctionRef<void(const Sample&, double count)> visit) const;

 private:
  struct Entry {
    double priority;
    std::shared_ptr<const Sample> sample;
  };
  struct Interval {
    MonotonicTime end;
    double threshold = 0;          // Priorities up to this value are dropped.
    std::vector<Entry> heap = {};  // The lowest priority is first.
  };

  void Insert(Entry entry);
  void StartInterval(MonotonicTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  std::atomic<uint64_t> next_seed_;
  // Copies of the newest interval's fields.
  std::atomic<int64_t> end_ns_{0};
  std::atomic<double> threshold_{0};
  mutable absl::Mutex mutex_;
  std::deque<Interval> intervals_ ABSL_GUARDED_BY(mutex_);  // The oldest first.
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_TELEMETRY_LOAD_SKETCH_H_
