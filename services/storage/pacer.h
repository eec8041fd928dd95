// Spreads background I/O over time, so that it does not compete with client writes in bursts.
//
// A fixed rate limit would be either too high to protect a light load or too low to keep up with a
// heavy one. The limit is therefore a multiple of the recent foreground write rate. There is no
// limit while the foreground is idle. As a result, a writer that blocks on the background work
// lifts the limit within a few sample intervals.
//
// Thread safety: safe for concurrent use.
#ifndef SYNOD_SERVICES_STORAGE_PACER_H_
#define SYNOD_SERVICES_STORAGE_PACER_H_

#include <atomic>
#include <cstdint>
#include <limits>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod::storage {

class Pacer {
 public:
  // Minimum interval between two measurements of the foreground rate. Also the longest delay.
  static constexpr absl::Duration kSampleInterval = absl::Milliseconds(50);

  struct Options {
    double rate_multiplier = 1;             // Background bytes allowed per foreground byte.
    double min_bytes_per_second = 1 << 20;  // Lower bound for the limit. Must be positive.
    // There is no limit while the foreground rate exceeds this value.
    double max_foreground_bytes_per_second = std::numeric_limits<double>::infinity();
  };

  // Lifts the limit for its lifetime, for callers that wait for the background work.
  class [[nodiscard]] Bypass {
   public:
    explicit Bypass(Pacer* pacer) : pacer_(*pacer) { ++pacer_.bypass_count_; }
    ~Bypass() { --pacer_.bypass_count_; }
    Bypass(const Bypass&) = delete;
    Bypass& operator=(const Bypass&) = delete;

   private:
    Pacer& pacer_;
  };

  explicit Pacer(const Options& options) : options_(options) {}

  // Adds `bytes` to the measured foreground rate. Never blocks.
  void OnForegroundWrite(uint64_t bytes) {
    foreground_bytes_.fetch_add(bytes, std::memory_order_relaxed);
  }

  // Accounts for `bytes` of background I/O and sleeps if the background is ahead of the limit.
  void Throttle(uint64_t bytes);

  // Like Throttle(), but returns the delay instead of sleeping.
  absl::Duration Charge(uint64_t bytes, MonotonicTime now);

 private:
  const Options options_;
  std::atomic<uint64_t> foreground_bytes_ = 0;  // Written since `sample_time_`.
  std::atomic<int> bypass_count_ = 0;
  absl::Mutex mutex_;
  MonotonicTime sample_time_ ABSL_GUARDED_BY(mutex_);
  double foreground_bytes_per_second_ ABSL_GUARDED_BY(mutex_) = 0;
  // The time at which the I/O charged so far would finish if it ran exactly at the limit.
  MonotonicTime finish_time_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_PACER_H_
