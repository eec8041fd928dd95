#include "common/thread/work_pool.h"

#include <utility>

#include "common/base/check.h"
#include "common/thread/thread.h"

namespace synod {

WorkPool::WorkPool(const char* name, int max_threads, size_t max_tasks)
    : name_(name), max_threads_(static_cast<size_t>(max_threads)), max_tasks_(max_tasks) {
  SYNOD_CHECK(max_threads >= 1) << "max_threads=" << max_threads;
  threads_.push_back(StartThread(name_, [this] { RunTasks(); }));
}

WorkPool::~WorkPool() {
  std::vector<std::thread> threads;
  {
    const absl::MutexLock lock(&mutex_, absl::Condition(this, &WorkPool::IsIdle));
    is_stopping_ = true;
    threads.swap(threads_);
  }
  has_work_.SignalAll();
  for (std::thread& thread : threads) thread.join();
}

bool WorkPool::Post(std::function<void()> work) {
  const absl::MutexLock lock(&mutex_);
  if (task_count_ >= max_tasks_) return false;
  ++task_count_;
  queue_.push_back(std::move(work));
  if (threads_.size() < task_count_ && threads_.size() < max_threads_) {
    std::thread thread = TryStartThread(name_, [this] { RunTasks(); });
    if (thread.joinable()) threads_.push_back(std::move(thread));
  }
  // The task may cause the destruction of the pool as soon as the lock is released.
  has_work_.Signal();
  return true;
}

void WorkPool::RunTasks() {
  for (bool has_run_task = false;; has_run_task = true) {
    std::function<void()> work;
    {
      const absl::MutexLock lock(&mutex_);
      if (has_run_task) --task_count_;
      while (queue_.empty() && !is_stopping_) has_work_.Wait(&mutex_);
      if (queue_.empty()) return;
      work = std::move(queue_.front());
      queue_.pop_front();
    }
    work();
  }
}

}  // namespace synod
