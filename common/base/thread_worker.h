// A worker with a dedicated thread. Its delays use the monotonic clock.
//
// Thread safety: see Worker.
#ifndef SYNOD_COMMON_BASE_THREAD_WORKER_H_
#define SYNOD_COMMON_BASE_THREAD_WORKER_H_

#include <atomic>
#include <condition_variable>
#include <mutex>
#include <thread>

#include "common/base/worker.h"

namespace synod {

class ThreadWorker final : public Worker {
 public:
  // Declare a worker after the fields that its function uses, so that it stops first.
  ~ThreadWorker() override { Stop(); }

  void Start(RunOnceFn run_once) override;
  // If a wakeup is already pending, this method costs only one atomic exchange.
  void Wake() override;
  void Stop() override;

 private:
  void Run(const RunOnceFn& run_once);

  std::atomic<bool> woken_{false};
  std::atomic<bool> stopping_{false};
  std::mutex mutex_;  // Used only with `wake_condition_`.
  std::condition_variable wake_condition_;
  std::thread thread_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_THREAD_WORKER_H_
