// An event counter. Other threads increment the count, and a test can wait for it to reach a given
// value.
//
// Thread-safe.
#ifndef SYNOD_TESTS_SUPPORT_EVENT_COUNT_H_
#define SYNOD_TESTS_SUPPORT_EVENT_COUNT_H_

#include <cstdint>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"

namespace synod::testing {

class EventCount {
 public:
  void Add() {
    absl::MutexLock lock(&mutex_);
    ++value_;
  }

  uint64_t value() const {
    absl::MutexLock lock(&mutex_);
    return value_;
  }

  // Waits until the count reaches `value`. Returns false if `timeout` elapses first.
  bool Await(uint64_t value, absl::Duration timeout = absl::Seconds(10)) const {
    const auto is_reached = [&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return value_ >= value; };
    absl::MutexLock lock(&mutex_);
    return mutex_.AwaitWithTimeout(absl::Condition(&is_reached), timeout);
  }

 private:
  mutable absl::Mutex mutex_;
  uint64_t value_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_EVENT_COUNT_H_
