#include "balancer/control/control_loop.h"

#include <algorithm>

#include "common/base/check.h"

namespace synod::balancer {

void ControlLoop::Task::Start(RunOnceFn run_once) {
  const absl::MutexLock lock(&loop_.mutex_);
  SYNOD_CHECK(run_once_ == nullptr);
  run_once_ = std::move(run_once);
  is_active_ = true;
  loop_.Schedule(*this, loop_.clock_.Monotonic());
}

void ControlLoop::Task::Wake() {
  const absl::MutexLock lock(&loop_.mutex_);
  if (!is_active_ || std::exchange(is_woken_, true) || loop_.running_ == this) return;
  loop_.Schedule(*this, std::min(due_time_, loop_.clock_.Monotonic()));
}

void ControlLoop::Task::Stop() {
  const auto has_returned = [this]()
                                ABSL_NO_THREAD_SAFETY_ANALYSIS { return loop_.running_ != this; };
  const absl::MutexLock lock(&loop_.mutex_);
  is_active_ = false;
  loop_.queue_.erase({due_time_, this});
  loop_.mutex_.Await(absl::Condition(&has_returned));
}

ControlLoop::ControlLoop(absl::Duration max_rest) : max_rest_(max_rest) {
  thread_.Start([this] { return RunNextTask(); });
}

void ControlLoop::Schedule(Task& task, MonotonicTime time) {
  queue_.erase({task.due_time_, &task});
  task.due_time_ = std::max(time, task.rest_end_time_);
  if (task.due_time_ == MonotonicTime::InfiniteFuture()) return;
  const auto position = queue_.emplace(task.due_time_, &task).first;
  if (position == queue_.begin() && running_ == nullptr) thread_.Wake();
}

absl::Duration ControlLoop::RunNextTask() {
  const MonotonicTime start_time = clock_.Monotonic();
  Task* task = nullptr;
  {
    const absl::MutexLock lock(&mutex_);
    if (queue_.empty()) return absl::InfiniteDuration();
    if (queue_.begin()->first > start_time) return queue_.begin()->first - start_time;
    running_ = task = queue_.extract(queue_.begin()).value().second;
    task->is_woken_ = false;
  }

  const absl::Duration delay = task->run_once_();

  const MonotonicTime now = clock_.Monotonic();
  const absl::MutexLock lock(&mutex_);
  task->rest_end_time_ = now + std::min(now - start_time, max_rest_);
  if (task->is_active_) Schedule(*task, task->is_woken_ ? now : now + delay);
  running_ = nullptr;
  return absl::ZeroDuration();
}

}  // namespace synod::balancer
