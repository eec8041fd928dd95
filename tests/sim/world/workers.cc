#include "tests/sim/world/workers.h"

#include <algorithm>
#include <utility>

namespace synod::sim {

class Workers::Worker final : public group::Worker {
 public:
  Worker(Workers& workers, group::Task task) : workers_(workers), task_(task) {}

  void Start(group::RunOnceFn callback) override {
    callback_ = std::move(callback);
    Schedule(absl::ZeroDuration());
  }

  void Wake() override {
    if (callback_ != nullptr) Schedule(workers_.hooks_.delay(task_));
  }

  void Stop() override { callback_ = nullptr; }

 private:
  // Schedules an iteration unless an earlier one is pending. A superseded event stays in the loop
  // as a no-op. It is reused if a later iteration is scheduled for the same time, which is common
  // when waiting for a tick.
  void Schedule(absl::Duration delay) {
    const absl::Duration now = workers_.loop_.now();
    const absl::Duration at = std::max(now + delay, free_at_);
    if (at >= next_) return;
    next_ = at;
    if (at == latest_) {
      next_event_ = latest_event_;
      return;
    }
    const uint32_t event = ++events_;
    next_event_ = event;
    if (at > latest_) {
      latest_ = at;
      latest_event_ = event;
    }
    // The closure is small enough to avoid a heap allocation.
    workers_.process_.After(at - now, [this, event] {
      if (event == latest_event_) latest_ = -absl::InfiniteDuration();
      if (event == next_event_) RunCallback();
    });
  }

  void RunCallback() {
    if (callback_ == nullptr) return;
    next_ = absl::InfiniteDuration();
    next_event_ = 0;
    workers_.hooks_.begin(task_);

    const absl::Duration wait = callback_();
    free_at_ = workers_.loop_.now() + workers_.hooks_.busy(task_);
    // The iteration may have woken its own worker for a time at which the worker is still busy.
    const bool woken_too_early = next_ < free_at_;
    if (woken_too_early) {
      next_ = absl::InfiniteDuration();
      next_event_ = 0;
    }
    if (wait <= absl::ZeroDuration() || woken_too_early) Schedule(workers_.hooks_.delay(task_));
    if (wait < absl::InfiniteDuration()) Schedule(wait);
  }

  Workers& workers_;
  const group::Task task_;
  group::RunOnceFn callback_;
  absl::Duration next_ = absl::InfiniteDuration();  // Start time of the next iteration.
  // Time of the latest scheduled event, even if superseded.
  absl::Duration latest_ = -absl::InfiniteDuration();
  uint32_t events_ = 0;      // Number of events scheduled so far.
  uint32_t next_event_ = 0;  // Event that starts the next iteration.
  uint32_t latest_event_ = 0;
  absl::Duration free_at_ = -absl::InfiniteDuration();
};

std::unique_ptr<group::Worker> Workers::New(group::Task task) {
  return std::make_unique<Worker>(*this, task);
}

}  // namespace synod::sim
