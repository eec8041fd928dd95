// Timed waits based on the monotonic clock.
//
// The Abseil version in Debian 12 converts a timeout to a wall-clock deadline. If the wall clock is
// set back by an hour, any ongoing wait lasts an hour longer. Use the classes in this file for
// periodic timers and for any other wait that the cluster's liveness depends on.
//
// Thread safety: thread-safe.
#ifndef SYNOD_COMMON_BASE_STEADY_WAIT_H_
#define SYNOD_COMMON_BASE_STEADY_WAIT_H_

#include <algorithm>
#include <chrono>
#include <condition_variable>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"

namespace synod {

// Like absl::CondVar, but uses the monotonic clock. Spurious wakeups are possible.
class SteadyCondVar {
 public:
  void Signal() { cond_var_.notify_one(); }
  void SignalAll() { cond_var_.notify_all(); }

  // Returns true if the timeout expired. `timeout` may be zero, negative, or infinite.
  bool WaitWithTimeout(absl::Mutex* mutex, absl::Duration timeout)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex) {
    Lockable lockable{mutex};
    return cond_var_.wait_for(lockable, absl::ToChronoNanoseconds(std::min(
                                            timeout, kMaxTimeout))) == std::cv_status::timeout;
  }

  // Waits until `condition` is true or the timeout expires, and returns the value of `condition`.
  // The thread that makes the condition true must call Signal() or SignalAll(). Thread safety
  // analysis is disabled because it cannot see that `condition` requires `mutex`.
  template <class Condition>
  bool Await(absl::Mutex* mutex, absl::Duration timeout, Condition condition)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex) ABSL_NO_THREAD_SAFETY_ANALYSIS {
    const auto start = std::chrono::steady_clock::now();
    for (absl::Duration remaining = timeout; !condition() && remaining > absl::ZeroDuration();
         remaining = timeout - absl::FromChrono(std::chrono::steady_clock::now() - start)) {
      WaitWithTimeout(mutex, remaining);
    }
    return condition();
  }

 private:
  // Small enough to be added to the current time without overflow.
  static constexpr absl::Duration kMaxTimeout = absl::Hours(24 * 365);

  struct Lockable {
    absl::Mutex* mutex;
    void lock() ABSL_NO_THREAD_SAFETY_ANALYSIS { mutex->Lock(); }
    void unlock() ABSL_NO_THREAD_SAFETY_ANALYSIS { mutex->Unlock(); }
  };

  std::condition_variable_any cond_var_;
};

// A one-time event. Like absl::Notification, but uses the monotonic clock.
class Event {
 public:
  void Notify() {
    absl::MutexLock lock(&mutex_);
    notified_ = true;
    cond_var_.SignalAll();
  }

  bool HasBeenNotified() const {
    absl::MutexLock lock(&mutex_);
    return notified_;
  }

  // Blocks until Notify() is called or `timeout` expires. Returns true if Notify() was called.
  bool WaitWithTimeout(absl::Duration timeout) const {
    absl::MutexLock lock(&mutex_);
    return cond_var_.Await(&mutex_, timeout,
                           [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return notified_; });
  }

 private:
  mutable absl::Mutex mutex_;
  mutable SteadyCondVar cond_var_;
  bool notified_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_STEADY_WAIT_H_
