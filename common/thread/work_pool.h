// A small FIFO thread pool. It runs infrequent or slow work on behalf of threads that must not
// block. The constructor starts one thread. Post() adds threads as they are needed. If the system
// allows no more, the tasks wait for the existing threads.
//
// Thread safety: Post() may be called from any thread.
#ifndef SYNOD_COMMON_THREAD_WORK_POOL_H_
#define SYNOD_COMMON_THREAD_WORK_POOL_H_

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
  // `name` is the name of the threads (see StartThread()). `max_tasks` limits the total number of
  // queued and running tasks. Precondition: max_threads >= 1.
  WorkPool(const char* name, int max_threads, size_t max_tasks);
  WorkPool(const WorkPool&) = delete;
  WorkPool& operator=(const WorkPool&) = delete;

  // Runs all queued tasks, then joins the threads.
  ~WorkPool();

  // Enqueues `work`. If the pool is full, drops `work` and returns false.
  bool Post(std::function<void()> work);

 private:
  void RunTasks();
  bool IsIdle() const ABSL_SHARED_LOCKS_REQUIRED(mutex_) { return task_count_ == 0; }

  const char* const name_;
  const size_t max_threads_;
  const size_t max_tasks_;
  absl::Mutex mutex_;
  std::deque<std::function<void()>> queue_ ABSL_GUARDED_BY(mutex_);
  size_t task_count_ ABSL_GUARDED_BY(mutex_) = 0;  // Queued or running.
  bool is_stopping_ ABSL_GUARDED_BY(mutex_) = false;
  absl::CondVar has_work_;
  std::vector<std::thread> threads_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_THREAD_WORK_POOL_H_
