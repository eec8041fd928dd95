#include "common/thread/thread_worker.h"

#include <utility>

#include "common/thread/thread.h"

namespace synod {

void ThreadWorker::Start(RunOnceFn run_once) {
  const std::lock_guard lock(mutex_);
  run_once_ = std::move(run_once);
  thread_ = StartThread(name_, [this] { Run(); });
}

void ThreadWorker::Wake() {
  if (woken_.exchange(true)) return;
  // Once this thread has acquired the mutex, the worker is waiting on the condition variable, or is
  // certain to see `woken_`.
  mutex_.lock();
  mutex_.unlock();
  // Notify without holding the mutex, because the worker often preempts this thread and would then
  // immediately block on the mutex.
  wake_condition_.notify_one();
}

void ThreadWorker::Stop() {
  std::unique_lock lock(mutex_);
  if (!thread_.joinable()) return;
  stopping_.store(true);
  std::thread thread = std::move(thread_);
  lock.unlock();
  wake_condition_.notify_one();
  thread.join();
  run_once_ = nullptr;
}

void ThreadWorker::Run() {
  const auto is_woken = [this] { return woken_.load() || stopping_.load(); };
  while (!stopping_.load()) {
    // Clear the flag before checking for work, so that a later Wake() causes another iteration.
    woken_.exchange(false);
    const absl::Duration wait = run_once_();
    if (wait <= absl::ZeroDuration()) continue;
    std::unique_lock lock(mutex_);
    if (wait == absl::InfiniteDuration()) {
      wake_condition_.wait(lock, is_woken);
    } else {
      wake_condition_.wait_for(lock, absl::ToChronoNanoseconds(wait), is_woken);
    }
  }
}

}  // namespace synod
