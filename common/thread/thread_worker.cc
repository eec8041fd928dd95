#include "common/thread/thread_worker.h"

#include <utility>

#include "common/thread/thread.h"

namespace synod {

void ThreadWorker::Start(RunOnceFn run_once) {
  const std::lock_guard lock(mutex_);
  run_once_ = std::move(run_once);
  thread_ = StartThread(name_, [this] { Run(/*was_woken=*/false); });
}

void ThreadWorker::Wake() {
  if (woken_.exchange(true)) return;
  // Once this thread has acquired the mutex, the worker has exited, is waiting on the condition
  // variable, or is certain to see `woken_`.
  {
    const std::lock_guard lock(mutex_);
    if (has_thread_exited_ && !stopping_.load()) {
      has_thread_exited_ = false;
      thread_.join();
      thread_ = StartThread(name_, [this] { Run(/*was_woken=*/true); });
      return;
    }
  }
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

void ThreadWorker::Run(bool was_woken) {
  while (!stopping_.load()) {
    // Clear the flag before checking for work, so that a later Wake() causes another iteration.
    was_woken |= woken_.exchange(false);
    const absl::Duration wait = run_once_();
    if (wait <= absl::ZeroDuration()) continue;
    const bool is_idle = wait == absl::InfiniteDuration();
    const absl::Duration idle_wait = was_woken ? idle_timeout_ : absl::ZeroDuration();
    std::unique_lock lock(mutex_);
    const bool is_woken =
        wake_condition_.wait_for(lock, absl::ToChronoNanoseconds(is_idle ? idle_wait : wait),
                                 [this] { return woken_.load() || stopping_.load(); });
    has_thread_exited_ = is_idle && !is_woken;
    if (has_thread_exited_) return;
  }
}

}  // namespace synod
