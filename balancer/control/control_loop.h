// One thread that runs the periodic work of many pools. A task runs when its delay has passed or
// when it is woken, so a task with nothing to do costs nothing.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CONTROL_LOOP_H_
#define SYNOD_BALANCER_CONTROL_CONTROL_LOOP_H_

#include <set>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/thread/thread_worker.h"

namespace synod::balancer {

class ControlLoop {
 public:
  // A worker that shares the loop's thread. Unlike other workers, it may be stopped by another task
  // of the same loop. The loop must outlive it.
  class Task final : public Worker {
   public:
    explicit Task(ControlLoop* loop) : loop_(*loop) {}
    ~Task() override { Stop(); }

    void Start(RunOnceFn run_once) override;
    void Wake() override;
    void Stop() override;

   private:
    friend class ControlLoop;

    ControlLoop& loop_;
    RunOnceFn run_once_;
    // The following fields are guarded by the loop's mutex.
    bool is_active_ = false;
    bool is_woken_ = false;  // Since the last run began.
    MonotonicTime due_time_ = MonotonicTime::InfiniteFuture();
    MonotonicTime rest_end_time_ = MonotonicTime::InfinitePast();
  };

  // After a run, a task rests for as long as the run took, up to `max_rest`. A burst of events in a
  // large pool is thus handled in a few runs, and leaves time for the other pools.
  explicit ControlLoop(absl::Duration max_rest);

 private:
  absl::Duration RunNextTask();
  void Schedule(Task& task, MonotonicTime time) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const SystemClock clock_;
  const absl::Duration max_rest_;
  absl::Mutex mutex_;
  std::set<std::pair<MonotonicTime, Task*>> queue_ ABSL_GUARDED_BY(mutex_);
  Task* running_ ABSL_GUARDED_BY(mutex_) = nullptr;
  ThreadWorker thread_{"control"};
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CONTROL_LOOP_H_
