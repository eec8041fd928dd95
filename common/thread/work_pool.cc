#include "common/thread/work_pool.h"

#include <utility>

#include "common/base/check.h"

namespace synod {

WorkPool::WorkPool(const char* name, int max_threads, size_t max_tasks)
    : name_(name), max_threads_(static_cast<size_t>(max_threads)), max_tasks_(max_tasks) {
  SYNOD_CHECK(max_threads >= 1) << "max_threads=" << max_threads;
}

WorkPool::~WorkPool() {
  const absl::MutexLock lock(&mutex_, absl::Condition(this, &WorkPool::IsIdle));
}

bool WorkPool::Post(std::function<void()> work) {
  absl::ReleasableMutexLock lock(&mutex_);
  if (task_count_ >= max_tasks_) return false;
  ++task_count_;
  queue_.push_back(std::move(work));
  if (!idle_workers_.empty()) {
    ThreadWorker* const worker = idle_workers_.back();
    idle_workers_.pop_back();
    lock.Release();  // The worker needs the lock as soon as it wakes.
    worker->Wake();
  } else if (workers_.size() < max_threads_) {
    ThreadWorker* const worker = &workers_.emplace_back(name_);
    worker->Start([this, worker] { return RunTasks(worker); });
    worker->Wake();  // Keeps the thread for the next task.
  }
  return true;
}

absl::Duration WorkPool::RunTasks(ThreadWorker* worker) {
  for (bool has_run_task = false;; has_run_task = true) {
    std::function<void()> work;
    {
      const absl::MutexLock lock(&mutex_);
      if (has_run_task) {
        --task_count_;
      } else {
        std::erase(idle_workers_, worker);  // A worker can run without having been chosen.
      }
      if (queue_.empty()) {
        idle_workers_.push_back(worker);
        return absl::InfiniteDuration();
      }
      work = std::move(queue_.front());
      queue_.pop_front();
    }
    work();
  }
}

}  // namespace synod
