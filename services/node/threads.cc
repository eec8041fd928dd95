#include "services/node/threads.h"

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/steady_wait.h"

namespace synod::node {
namespace {

class ThreadWorker final : public group::Worker {
 public:
  ~ThreadWorker() override { Stop(); }

  void Start(group::RunOnceFn run_once) override {
    thread_ = std::thread([this, run_once = std::move(run_once)] { Run(run_once); });
  }

  // If a wakeup is already pending, this method costs only one atomic exchange.
  void Wake() override {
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

  void Stop() override {
    if (!thread_.joinable()) return;
    stopping_.store(true);
    Wake();
    thread_.join();
  }

 private:
  void Run(const group::RunOnceFn& run_once) {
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

  std::atomic<bool> woken_{false};
  std::atomic<bool> stopping_{false};
  std::mutex mutex_;  // Used only with `wake_condition_`.
  std::condition_variable wake_condition_;
  std::thread thread_;
};

// A worker that runs on an event loop. The worker does its work in the loop's flush phase
// (event_loop.h), after a batch of messages has been received and before outgoing messages are
// written.
class LoopWorker final : public group::Worker, private EventLoop::Handler {
 public:
  explicit LoopWorker(EventLoop* loop) : loop_(loop) {}
  ~LoopWorker() override { Stop(); }

  void Start(group::RunOnceFn run_once) override {
    loop_->Post([this, run_once = std::move(run_once)] {
      run_once_ = run_once;
      loop_->ScheduleFlush(this);
    });
  }

  void Wake() override {
    if (woken_.exchange(true)) return;
    absl::MutexLock lock(&mutex_);
    if (stopped_) return;
    // On the loop thread, schedule the worker directly. If the worker is waking itself, however,
    // use Post(), so that the loop polls its sockets before the worker runs again.
    if (loop_->IsInLoopThread() && !running_) return loop_->ScheduleFlush(this);
    loop_->Post([this] { loop_->ScheduleFlush(this); });
  }

  void Stop() override {
    {
      absl::MutexLock lock(&mutex_);
      if (std::exchange(stopped_, true)) return;
    }
    Event done;
    loop_->Post([&] {
      run_once_ = nullptr;
      if (timer_) loop_->CancelTimer(*timer_);
      // OnFlush() may still be called at the end of this loop iteration, so notify the caller only
      // in the next iteration.
      loop_->Post([&] { done.Notify(); });
    });
    done.WaitWithTimeout(absl::InfiniteDuration());
  }

 private:
  // Granularity of the event loop's timers.
  static constexpr absl::Duration kTimerResolution = absl::Milliseconds(1);

  void OnFlush() override {
    // Clear the flag before checking for work, so that a later Wake() causes another iteration.
    woken_.store(false);
    if (!run_once_) return;
    running_ = true;
    const absl::Duration wait = std::max(run_once_(), absl::ZeroDuration());
    running_ = false;
    if (wait == absl::InfiniteDuration()) return;
    if (timer_ && timer_->first <= loop_->now() + wait + kTimerResolution) return;
    if (timer_) loop_->CancelTimer(*timer_);
    timer_ = loop_->AddTimer(wait, [this] {
      timer_.reset();
      loop_->ScheduleFlush(this);
    });
  }

  EventLoop* const loop_;
  std::atomic<bool> woken_{false};
  absl::Mutex mutex_;
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;

  // The following fields are accessed only on the loop thread.
  group::RunOnceFn run_once_;
  bool running_ = false;
  std::optional<EventLoop::TimerId> timer_;
};

}  // namespace

std::unique_ptr<group::Worker> ThreadWorkerFactory::New(group::WorkerKind kind) {
  if (peer_loop_ != nullptr && kind == group::WorkerKind::kDriver) {
    return std::make_unique<LoopWorker>(peer_loop_);
  }
  return std::make_unique<ThreadWorker>();
}

}  // namespace synod::node
