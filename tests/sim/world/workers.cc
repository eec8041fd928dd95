#include "tests/sim/world/workers.h"

#include <algorithm>
#include <utility>

namespace synod::sim {

class Workers::Worker final : public synod::Worker {
 public:
  Worker(Workers& workers, group::WorkerKind worker_kind)
      : workers_(workers), worker_kind_(worker_kind) {}

  void Start(RunOnceFn callback) override {
    callback_ = std::move(callback);
    Schedule(absl::ZeroDuration());
  }

  void Wake() override {
    if (callback_ != nullptr) Schedule(workers_.hooks_.wake_up_delay(worker_kind_));
  }

  void Stop() override { callback_ = nullptr; }

 private:
  // Schedules an iteration, unless one is already scheduled for the same time or earlier. If the
  // new iteration replaces a later one, the old event stays in the event loop and does nothing when
  // it fires. However, the old event is reused if another iteration is scheduled for exactly its
  // due time. This is common, because a woken worker often resumes waiting for the same tick.
  void Schedule(absl::Duration delay) {
    const MonotonicTime now = workers_.loop_.now();
    const MonotonicTime run_time = std::max(now + delay, busy_until_);
    if (run_time >= next_run_time_) return;
    next_run_time_ = run_time;
    if (run_time == furthest_event_time_) {
      next_event_id_ = furthest_event_id_;
      return;
    }
    const uint32_t event_id = ++num_events_;
    next_event_id_ = event_id;
    if (run_time > furthest_event_time_) {
      furthest_event_time_ = run_time;
      furthest_event_id_ = event_id;
    }
    // The closure is small enough to avoid a heap allocation.
    workers_.process_.After(run_time - now, [this, event_id] {
      if (event_id == furthest_event_id_) furthest_event_time_ = MonotonicTime::InfinitePast();
      if (event_id == next_event_id_) RunCallback();
    });
  }

  void RunCallback() {
    if (callback_ == nullptr) return;
    next_run_time_ = MonotonicTime::InfiniteFuture();
    next_event_id_ = 0;
    workers_.hooks_.before_run(worker_kind_);

    const absl::Duration wait_time = callback_();
    busy_until_ = workers_.loop_.now() + workers_.hooks_.busy_time(worker_kind_);
    // The callback may have called Wake() and scheduled an iteration for a time at which this
    // worker is still busy. In that case, cancel the iteration and schedule it again.
    const bool woken_too_early = next_run_time_ < busy_until_;
    if (woken_too_early) {
      next_run_time_ = MonotonicTime::InfiniteFuture();
      next_event_id_ = 0;
    }
    if (wait_time <= absl::ZeroDuration() || woken_too_early)
      Schedule(workers_.hooks_.wake_up_delay(worker_kind_));
    if (wait_time < absl::InfiniteDuration()) Schedule(wait_time);
  }

  Workers& workers_;
  const group::WorkerKind worker_kind_;
  RunOnceFn callback_;
  MonotonicTime next_run_time_ =
      MonotonicTime::InfiniteFuture();  // Start time of the next iteration.
  // Due time of the scheduled event that fires last, even if its iteration has been replaced.
  MonotonicTime furthest_event_time_ = MonotonicTime::InfinitePast();
  uint32_t num_events_ = 0;         // Number of events scheduled so far.
  uint32_t next_event_id_ = 0;      // ID of the event that starts the next iteration.
  uint32_t furthest_event_id_ = 0;  // ID of the scheduled event that fires last.
  MonotonicTime busy_until_ = MonotonicTime::InfinitePast();
};

std::unique_ptr<synod::Worker> Workers::New(group::WorkerKind worker_kind) {
  return std::make_unique<Worker>(*this, worker_kind);
}

}  // namespace synod::sim
