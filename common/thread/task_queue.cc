#include "common/thread/task_queue.h"

namespace synod {

void TaskQueue::Stop() {
  worker_->Stop();
  Tasks dropped;  // Destroyed after the lock is released.
  absl::MutexLock lock(&mutex_);
  dropped.swap(tasks_);
}

TaskQueue::TaskId TaskQueue::RunAt(MonotonicTime time, std::function<void()> task) {
  absl::ReleasableMutexLock lock(&mutex_);
  const TaskId id{time, ++task_count_};
  tasks_.emplace(id, std::move(task));
  const bool is_first = tasks_.begin()->first == id;
  lock.Release();  // The worker needs the lock as soon as it wakes.
  if (is_first) worker_->Wake();
  return id;
}

void TaskQueue::Cancel(TaskId id) {
  Tasks::node_type dropped;  // Destroyed after the lock is released.
  absl::MutexLock lock(&mutex_);
  dropped = tasks_.extract(id);
}

absl::Duration TaskQueue::RunOnce() {
  absl::ReleasableMutexLock lock(&mutex_);
  if (tasks_.empty()) return absl::InfiniteDuration();
  const absl::Duration wait = tasks_.begin()->first.first - clock_->Monotonic();
  if (wait > absl::ZeroDuration()) return wait;
  const Tasks::node_type task = tasks_.extract(tasks_.begin());
  lock.Release();  // The task, or its destructor, may schedule or cancel tasks.
  task.mapped()();
  return absl::ZeroDuration();
}

}  // namespace synod
