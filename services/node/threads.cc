#include "services/node/threads.h"

#include <algorithm>
#include <atomic>
#include <optional>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/steady_wait.h"
#include "common/thread/thread_worker.h"

namespace synod::node {
namespace {

// A worker that runs on an event loop. The worker does its work in the loop's flush phase
// (event_loop.h), after a batch of messages has been received and before outgoing messages are
// written.
class LoopWorker final : public Worker, private EventLoop::Handler {
 public:
  explicit LoopWorker(EventLoop* loop) : loop_(loop) {}
  ~LoopWorker() override { Stop(); }

  void Start(RunOnceFn run_once) override {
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
  RunOnceFn run_once_;
  bool running_ = false;
  std::optional<EventLoop::TimerId> timer_;
};

const char* ThreadNameOf(group::WorkerKind kind) {
  constexpr const char* kNames[] = {"driver",      "log-writer",   "applier",    "flusher",
                                    "catch-up",    "leader-tasks", "completion", "snapshot",
                                    "maintenance", "repair",       "health"};
  static_assert(std::size(kNames) == static_cast<size_t>(group::WorkerKind::kHealth) + 1);
  return kNames[static_cast<size_t>(kind)];
}

}  // namespace

std::unique_ptr<Worker> ThreadWorkerFactory::New(group::WorkerKind kind) {
  if (peer_loop_ != nullptr && kind == group::WorkerKind::kDriver) {
    return std::make_unique<LoopWorker>(peer_loop_);
  }
  return std::make_unique<ThreadWorker>(ThreadNameOf(kind));
}

}  // namespace synod::node
