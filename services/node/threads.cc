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

class Thread final : public group::Worker {
 public:
  ~Thread() override { Stop(); }

  void Start(group::RunOnceFn run_once) override {
    thread_ = std::thread([this, run_once = std::move(run_once)] { Run(run_once); });
  }

  // While the thread is awake this costs one atomic exchange.
  void Wake() override {
    if (woken_.exchange(true)) return;
    // Afterwards the thread has seen it or sleeps. It is woken without the mutex, since it often
    // takes this thread's core and would wait for it at once.
    { const std::lock_guard lock(mutex_); }
    changed_.notify_one();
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
      // Before the turn looks at its work: a thread that posts after that finds this false and
      // wakes.
      woken_.store(false);
      const absl::Duration wait = run_once();
      if (wait <= absl::ZeroDuration()) continue;
      std::unique_lock lock(mutex_);
      // The wake-up of Stop may have come just before it was cleared above.
      const auto woken = [this] { return woken_.load() || stopping_.load(); };
      if (wait == absl::InfiniteDuration()) {
        changed_.wait(lock, woken);
      } else {
        changed_.wait_for(lock, absl::ToChronoNanoseconds(wait), woken);
      }
    }
  }

  std::atomic<bool> woken_{false};
  std::atomic<bool> stopping_{false};
  std::mutex mutex_;  // of the sleep alone
  std::condition_variable changed_;
  std::thread thread_;
};

// Takes its turns where the loop flushes: behind the messages that have arrived together, and
// before what it sends is written.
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
    // By itself not again before the loop has looked at its sockets.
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
      // A flush may be due at the end of this turn of the loop.
      loop_->Post([&] { done.Notify(); });
    });
    done.WaitWithTimeout(absl::InfiniteDuration());
  }

 private:
  // The loop's timers are no finer.
  static constexpr absl::Duration kTimerResolution = absl::Milliseconds(1);

  void OnFlush() override {
    // Before the turn looks at its work: who posts after that wakes it again.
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

  // The loop's.
  group::RunOnceFn run_once_;
  bool running_ = false;
  std::optional<EventLoop::TimerId> timer_;
};

}  // namespace

std::unique_ptr<group::Worker> Threads::New(group::Task task) {
  if (messages_ != nullptr && task == group::Task::kDrive) {
    return std::make_unique<LoopWorker>(messages_);
  }
  return std::make_unique<Thread>();
}

}  // namespace synod::node
