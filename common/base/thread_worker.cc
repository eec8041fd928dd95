#include "common/base/thread_worker.h"

#include <utility>

namespace synod {

void ThreadWorker::Start(RunOnceFn run_once) {
  thread_ = std::thread([this, run_once = std::move(run_once)] { Run(run_once); });
}

void ThreadWorker::Wake() {
  if (woken_.exchange(true)) return;
  // The empty critical section prevents a lost wakeup. Once this thread has acquired the mutex,
  // the worker is either waiting on the condition variable or certain to see `woken_`. Notify
  // without holding the mutex, because the worker often preempts this thread and would then
  // immediately block on the mutex.
  {
    const std::lock_guard lock(mutex_);
  }
  wake_condition_.notify_one();
}

void ThreadWorker::Stop() {
  if (!thread_.joinable()) return;
  stopping_.store(true);
  Wake();
  thread_.join();
}

void ThreadWorker::Run(const RunOnceFn& run_once) {
  while (!stopping_.load()) {
    // Clear the flag before checking for work, so that a later Wake() causes another iteration.
    woken_.store(false);
    const absl::Duration wait = run_once();
    if (wait <= absl::ZeroDuration()) continue;
    std::unique_lock lock(mutex_);
    // Also check `stopping_`, because clearing `woken_` above may have discarded the wakeup from
    // Stop().
    const auto is_woken = [this] { return woken_.load() || stopping_.load(); };
    if (wait == absl::InfiniteDuration()) {
      wake_condition_.wait(lock, is_woken);
    } else {
      wake_condition_.wait_for(lock, absl::ToChronoNanoseconds(wait), is_woken);
    }
  }
}

}  // namespace synod
