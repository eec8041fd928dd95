// Detects disk reads that do not return, on any thread of the process.
//
// A reading thread only increments a counter of its own before and after the read. It takes no lock
// and reads no clock. An observer measures for how long a counter has kept the same odd value. The
// counters are shared by the whole process, like the file system that they observe.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_READ_WATCH_H_
#define SYNOD_SERVICES_STORAGE_READ_WATCH_H_

#include <atomic>
#include <cstdint>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod::storage {

// Marks the calling thread as reading for the lifetime of the object. Must not be nested.
class WatchedRead {
 public:
  WatchedRead() {
    if (counter_ == nullptr) [[unlikely]]
      RegisterThread();
    Increment();
  }
  WatchedRead(const WatchedRead&) = delete;
  WatchedRead& operator=(const WatchedRead&) = delete;
  ~WatchedRead() { Increment(); }

 private:
  static void RegisterThread();
  static void Increment() {
    counter_->store(counter_->load(std::memory_order_relaxed) + 1, std::memory_order_relaxed);
  }

  static inline thread_local std::atomic<uint64_t>* counter_ = nullptr;
};

// Returns the age of the oldest read in progress, or zero if there is none. The age counts from the
// first call that observed the read, so call this function periodically.
absl::Duration ObserveOldestRead(MonotonicTime now);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_READ_WATCH_H_
