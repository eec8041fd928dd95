#include "tests/sim/world/workers.h"

#include <algorithm>
#include <utility>

namespace synod::sim {

class Workers::Worker final : public group::Worker {
 public:
  Worker(Workers& workers, group::WorkerKind task) : workers_(workers), task_(task) {}

  void Start(group::RunOnceFn callback) override {
    callback_ = std::move(callback);
    Schedule(absl::ZeroDuration());
  }

  void Wake() override {
    if (callback_ != nullptr) Schedule(workers_.hooks_.wake_up_delay(task_));
  }

  void Stop() override { callback_ = nullptr; }

 private:
  // Schedules an iteration unless an earlier one is pending. The event of a superseded iteration
  // stays in the loop as a no-op. That event is reused if another iteration is scheduled for the
  // same time, which is common when waiting for a tick.
  void Schedule(absl::Duration delay) {
    const absl::Duration now = workers_.loop_.now();
    const absl::Duration run_time = std::max(now + delay, busy_until_);
    if (run_time >= next_run_time_) return;
    next_run_time_ = run_time;
    if (run_time == latest_event_time_) {
      next_event_ = latest_event_;
      return;
    }
    const uint32_t event = ++num_events_;
    next_event_ = event;
    if (run_time > latest_event_time_) {
      latest_event_time_ = run_time;
      latest_event_ = event;
    }
    // The closure is small enough to avoid a heap allocation.
    workers_.process_.After(run_time - now, [this, event] {
      if (event == latest_event_) latest_event_time_ = -absl::InfiniteDuration();
      if (event == next_event_) RunCallback();
    });
  }

  void RunCallback() {
    if (callback_ == nullptr) return;
    next_run_time_ = absl::InfiniteDuration();
    next_event_ = 0;
    workers_.hooks_.before_run(task_);

    const absl::Duration wait_time = callback_();
    busy_until_ = workers_.loop_.now() + workers_.hooks_.busy_time(task_);
    // The iteration may have woken its own worker for a time at which the worker is still busy.
    const bool woken_too_early = next_run_time_ < busy_until_;
    if (woken_too_early) {
      next_run_time_ = absl::InfiniteDuration();
      next_event_ = 0;
    }
    if (wait_time <= absl::ZeroDuration() || woken_too_early)
      Schedule(workers_.hooks_.wake_up_delay(task_));
    if (wait_time < absl::InfiniteDuration()) Schedule(wait_time);
  }

  Workers& workers_;
  const group::WorkerKind task_;
  group::RunOnceFn callback_;
  absl::Duration next_run_time_ = absl::InfiniteDuration();  // Start time of the next iteration.
  // Time of the latest scheduled event, even if superseded.
  absl::Duration latest_event_time_ = -absl::InfiniteDuration();
  uint32_t num_events_ = 0;  // Number of events scheduled so far.
  uint32_t next_event_ = 0;  // Event that starts the next iteration.
  uint32_t latest_event_ = 0;
  absl::Duration busy_until_ = -absl::InfiniteDuration();
};

std::unique_ptr<group::Worker> Workers::New(group::WorkerKind task) {
  return std::make_unique<Worker>(*this, task);
}

}  // namespace synod::sim
