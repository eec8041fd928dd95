// Limits the rate of each client's calls on one route.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_OVERLOAD_RATE_LIMITER_H_
#define SYNOD_BALANCER_OVERLOAD_RATE_LIMITER_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/synchronization/mutex.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class RateLimiter {
 public:
  // Preconditions: calls_per_second > 0 and burst >= 1.
  RateLimiter(double calls_per_second, int64_t burst)
      : calls_per_second_(calls_per_second),
        interval_(absl::Seconds(1 / calls_per_second)),
        max_debt_((burst - 1) * interval_) {}

  double calls_per_second() const { return calls_per_second_; }

  // Returns false if the client must wait. A rejected call is not charged.
  bool Admit(uint64_t client, MonotonicTime now) {
    const absl::MutexLock lock(&mutex_);
    if (paid_until_.size() >= purge_size_) {
      absl::erase_if(paid_until_, [now](const auto& entry) { return entry.second <= now; });
      purge_size_ = std::max(purge_size_, 2 * paid_until_.size());
    }
    MonotonicTime& paid_until = paid_until_[client];
    if (paid_until - now > max_debt_) return false;
    paid_until = std::max(paid_until, now) + interval_;
    return true;
  }

  // Takes back the charge for a call that was admitted, because another limit has rejected it.
  void Refund(uint64_t client) {
    const absl::MutexLock lock(&mutex_);
    if (const auto found = paid_until_.find(client); found != paid_until_.end())
      found->second -= interval_;
  }

  // If `previous` has the same rate and burst, its clients keep their charges in this limiter.
  void Continue(RateLimiter& previous) {
    if (previous.interval_ != interval_ || previous.max_debt_ != max_debt_) return;
    absl::ReleasableMutexLock previous_lock(&previous.mutex_);
    auto charges = previous.paid_until_;
    previous_lock.Release();

    const absl::MutexLock lock(&mutex_);
    paid_until_.merge(charges);
  }

 private:
  const double calls_per_second_;
  const absl::Duration interval_;
  const absl::Duration max_debt_;
  absl::Mutex mutex_;
  // The time at which each client has its whole burst again. After that, its entry can be dropped.
  absl::flat_hash_map<uint64_t, MonotonicTime> paid_until_ ABSL_GUARDED_BY(mutex_);
  size_t purge_size_ ABSL_GUARDED_BY(mutex_) = 1024;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_OVERLOAD_RATE_LIMITER_H_
