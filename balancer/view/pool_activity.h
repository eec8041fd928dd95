// Lets the control plane of a pool sleep while the pool has no calls. The first call wakes it.
//
// Thread-safe. A call reads one flag, which is written only when the pool falls asleep or wakes.
#ifndef SYNOD_BALANCER_VIEW_POOL_ACTIVITY_H_
#define SYNOD_BALANCER_VIEW_POOL_ACTIVITY_H_

#include <atomic>
#include <functional>
#include <utility>

#include "common/base/lifetime_guard.h"

namespace synod::balancer {

class PoolActivity {
 public:
  // `wake` must not block.
  explicit PoolActivity(std::function<void()> wake) : wake_(std::move(wake)) {}

  // The workers call this for each attempt.
  void OnCall() {
    if (is_asleep_.load(std::memory_order_relaxed) && is_asleep_.exchange(false))
      lifetime_.token().RunIfAlive(wake_);
  }

  // Makes the next call invoke `wake`. Returns true if that was already so. Otherwise, a call may
  // just have missed the change, and the caller must look at the statistics once more.
  bool FallAsleep() { return is_asleep_.exchange(true); }

  // Prevents further invocations of `wake`, because the views may outlive its owner.
  void Close() { lifetime_.End(); }

 private:
  const std::function<void()> wake_;
  LifetimeGuard lifetime_;
  std::atomic<bool> is_asleep_ = true;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_POOL_ACTIVITY_H_
