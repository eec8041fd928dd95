// A small FIFO thread pool. It runs infrequent or slow work on behalf of threads that must not
// block.
//
// Thread safety: Post() may be called from any thread.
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
  // `max_tasks` limits the total number of queued and running tasks. Precondition: threads >= 1.
  WorkPool(int threads, size_t max_tasks);
  WorkPool(const WorkPool&) = delete;
  WorkPool& operator=(const WorkPool&) = delete;

  // Runs all queued tasks, then joins the threads.
  ~WorkPool();

  // Enqueues `work`. If the pool is full, drops `work` and returns false.
  bool Post(std::function<void()> work);

 private:
  void Run();

  const size_t max_tasks_;
  absl::Mutex mutex_;
  absl::CondVar work_available_;
  std::deque<std::function<void()>> queue_ ABSL_GUARDED_BY(mutex_);
  size_t running_tasks_ ABSL_GUARDED_BY(mutex_) = 0;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_WORK_POOL_H_
