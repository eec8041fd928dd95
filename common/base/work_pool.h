// A few threads that run what they are given, in order: for work that is rare or may take long,
// away from the threads that must not wait.
//
// Thread-safety: Post from any thread.
#ifndef SYNOD_COMMON_BASE_WORK_POOL_H_
#define SYNOD_COMMON_BASE_WORK_POOL_H_

#include <cstddef>
#include <deque>
#include <functional>
#include <thread>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"

namespace synod {

class WorkPool {
 public:
  // `max_work` bounds what waits and what runs together. Precondition: threads >= 1.
  WorkPool(int threads, size_t max_work);
  WorkPool(const WorkPool&) = delete;
  WorkPool& operator=(const WorkPool&) = delete;

  // Runs what is queued, then joins.
  ~WorkPool();

  // False when there is too much already: the work is not taken.
  bool Post(std::function<void()> work);
  // Waits while there is too much. Not for the pool's own threads.
  void PostBlocking(std::function<void()> work);

 private:
  void Run();
  bool HasCapacity() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return queue_.size() + running_ < max_work_;
  }

  const size_t max_work_;
  absl::Mutex mutex_;
  absl::CondVar wake_;
  std::deque<std::function<void()>> queue_ ABSL_GUARDED_BY(mutex_);
  size_t running_ ABSL_GUARDED_BY(mutex_) = 0;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_WORK_POOL_H_
