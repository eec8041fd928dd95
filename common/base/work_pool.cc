#include "common/base/work_pool.h"

#include <utility>

#include "common/base/check.h"

namespace synod {

WorkPool::WorkPool(int threads, size_t max_tasks) : max_tasks_(max_tasks) {
  SYNOD_CHECK(threads >= 1) << "threads=" << threads;
  for (int i = 0; i < threads; ++i) threads_.emplace_back([this] { Run(); });
}

WorkPool::~WorkPool() {
  {
    absl::MutexLock lock(&mutex_);
    stopping_ = true;
  }
  work_available_.SignalAll();
  for (std::thread& thread : threads_) thread.join();
}

bool WorkPool::Post(std::function<void()> work) {
  {
    absl::MutexLock lock(&mutex_);
    if (queue_.size() + running_tasks_ >= max_tasks_) return false;
    queue_.push_back(std::move(work));
  }
  work_available_.Signal();
  return true;
}

void WorkPool::Run() {
  for (bool ran_task = false;; ran_task = true) {
    std::function<void()> work;
    {
      absl::MutexLock lock(&mutex_);
      if (ran_task) --running_tasks_;
      while (queue_.empty() && !stopping_) work_available_.Wait(&mutex_);
      if (queue_.empty()) return;
      work = std::move(queue_.front());
      queue_.pop_front();
      ++running_tasks_;
    }
    work();
  }
}

}  // namespace synod
