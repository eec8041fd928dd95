// A worker with a dedicated thread. Its delays use the monotonic clock.
//
// The thread exists from Start() to Stop(), so a shortage of threads cannot delay or fail Wake().
//
// Thread safety: see Worker.
#ifndef SYNOD_COMMON_THREAD_THREAD_WORKER_H_
#define SYNOD_COMMON_THREAD_THREAD_WORKER_H_

#include <atomic>
#include <condition_variable>
#include <mutex>
#include <thread>

#include "common/thread/worker.h"

namespace synod {

class ThreadWorker final : public Worker {
 public:
  // `name` is the name of the thread (see StartThread()).
  explicit ThreadWorker(const char* name) : name_(name) {}
  // Declare a worker after the fields that its function uses, so that it stops first.
  ~ThreadWorker() override { Stop(); }

  void Start(RunOnceFn run_once) override;
  // If a wakeup is already pending, this method costs only one atomic exchange.
  void Wake() override;
  void Stop() override;

 private:
  void Run();

  const char* const name_;
  RunOnceFn run_once_;
  std::atomic<bool> woken_{false};
  std::atomic<bool> stopping_{false};
  std::mutex mutex_;  // Guards the following fields.
  std::condition_variable wake_condition_;
  std::thread thread_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_THREAD_THREAD_WORKER_H_
