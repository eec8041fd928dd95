// Runs functions on a worker, one at a time and in the order of their due times.
//
// Thread safety: thread-safe, except that Start() and Stop() must not be called concurrently.
#ifndef SYNOD_COMMON_THREAD_TASK_QUEUE_H_
#define SYNOD_COMMON_THREAD_TASK_QUEUE_H_

#include <functional>
#include <map>
#include <memory>
#include <utility>

#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/thread/worker.h"

namespace synod {

class TaskQueue {
 public:
  using TaskId = std::pair<MonotonicTime, uint64_t>;

  // `clock` must outlive the queue.
  TaskQueue(const Clock* clock, std::unique_ptr<Worker> worker)
      : clock_(clock), worker_(std::move(worker)) {}

  void Start() {
    worker_->Start([this] { return RunOnce(); });
  }
  // Waits for the running task. No other task runs afterward.
  void Stop();

  TaskId RunAt(MonotonicTime time, std::function<void()> task);
  void RunAfter(absl::Duration delay, std::function<void()> task) {
    RunAt(clock_->Monotonic() + delay, std::move(task));
  }
  void Post(std::function<void()> task) { RunAfter(absl::ZeroDuration(), std::move(task)); }
  // Does nothing if the task has started.
  void Cancel(TaskId id);

  // Returns a function, to be called once on any thread, that posts a call of `callback`.
  template <class T>
  std::function<void(T)> Bind(std::function<void(T)> callback) {
    return [this, callback = std::move(callback)](T result) mutable {
      Post([callback = std::move(callback), result = std::move(result)]() mutable {
        callback(std::move(result));
      });
    };
  }

 private:
  using Tasks = std::map<TaskId, std::function<void()>>;

  absl::Duration RunOnce();

  const Clock* const clock_;
  absl::Mutex mutex_;
  Tasks tasks_ ABSL_GUARDED_BY(mutex_);
  uint64_t task_count_ ABSL_GUARDED_BY(mutex_) = 0;
  const std::unique_ptr<Worker> worker_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_THREAD_TASK_QUEUE_H_
