// Measurements of one backend's attempts by method. The workers add them up, and the control plane
// collects them periodically (control/core/scoring.h).
#ifndef SYNOD_BALANCER_VIEW_CALL_SAMPLES_H_
#define SYNOD_BALANCER_VIEW_CALL_SAMPLES_H_

#include <array>
#include <mutex>
#include <vector>

#include "balancer/view/completed_calls.h"
#include "common/thread/sharded_counter.h"

namespace synod::balancer {

// Weighted sums over attempts whose latency is known.
struct LatencySums {
  void Add(const LatencySums& other) {
    count += other.count;
    seconds += other.seconds;
    roots += other.roots;
    concurrency += other.concurrency;
  }
  void Scale(double factor) {
    *this = {count * factor, seconds * factor, roots * factor, concurrency * factor};
  }

  double count = 0;
  double seconds = 0;
  double roots = 0;        // Square roots of the latencies in seconds.
  double concurrency = 0;  // Attempts in flight when each one started, including itself.
};

struct MethodSamples {
  MethodId method = MethodId::kOther;
  int started = 0;
  int finished = 0;
  int unary_in_flight = 0;  // Change in the number of attempts that are counted as unary.
  int responses = 0;        // Attempts that ended in a response or in a server error.
  int successes = 0;
  int errors = 0;  // Server errors.
  LatencySums latency = {};
};

// Thread-safe. Each worker has its own shard, so a lock is contended only during Drain().
class CallSamples {
 public:
  // Calls update(MethodSamples&) with the samples of `method`.
  template <class F>
  void Update(MethodId method, F update) {
    Shard& shard = shards_[ShardedCounter::LocalShardIndex()];
    const std::lock_guard lock(shard.mutex);
    for (MethodSamples& samples : shard.methods) {
      if (samples.method == method) return update(samples);
    }
    update(shard.methods.emplace_back(MethodSamples{.method = method}));
  }

  // Removes all samples and passes them to `consume`. A method may appear more than once.
  template <class F>
  void Drain(F consume) {
    for (size_t i = 0; i < ShardedCounter::UsedShardCount(); ++i) {
      const std::lock_guard lock(shards_[i].mutex);
      for (const MethodSamples& samples : shards_[i].methods) consume(samples);
      shards_[i].methods.clear();
    }
  }

 private:
  struct alignas(64) Shard {
    std::mutex mutex;
    std::vector<MethodSamples> methods;
  };

  std::array<Shard, ShardedCounter::kShardCount> shards_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_CALL_SAMPLES_H_
