// Starts expensive writes when their WriteQueue allows it. Cheap writes do not pass through here,
// so they never wait for more than the expensive writes that are in flight.
//
// Thread-safety: all methods may be called from any thread. Callbacks run without a lock, on the
// scheduler's thread or on a thread that calls Submit().
#ifndef SYNOD_SERVICES_API_WRITE_SCHEDULER_H_
#define SYNOD_SERVICES_API_WRITE_SCHEDULER_H_

#include <cstdint>
#include <memory>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/steady_wait.h"
#include "services/api/backend.h"
#include "services/api/write_queue.h"

namespace synod::api {

class WriteScheduler {
 public:
  // Writes up to this cost (kv::EstimateApplyCost) are proposed without being scheduled.
  static constexpr int64_t kMaxCheapCost = 16;

  // `backend` must outlive this object.
  explicit WriteScheduler(Backend* backend);
  WriteScheduler(const WriteScheduler&) = delete;
  WriteScheduler& operator=(const WriteScheduler&) = delete;

  // Precondition: every submitted write has expired or finished.
  ~WriteScheduler();

  // Calls `write.start` when it is the write's turn, or `write.expire` if its deadline passes
  // first. Returns false, and calls neither, if the client's share of the queue is full.
  bool Submit(WriteQueue::Write write);

  // One of these must be called for each write that was started. A write that timed out may still
  // be in the log, so it stays in flight until a linearizable read has completed. Otherwise short
  // deadlines would let a client fill the log with slow writes.
  void Finish(const WriteQueue::Charge& charge, absl::Duration apply_time);
  void FinishAfterTimeout(const WriteQueue::Charge& charge);

 private:
  // Lets a linearizable read complete after the scheduler has been destroyed.
  struct WeakRef {
    absl::Mutex mutex;
    WriteScheduler* scheduler ABSL_GUARDED_BY(mutex) = nullptr;
  };

  void Run();

  Backend* const backend_;
  const std::shared_ptr<WeakRef> self_ = std::make_shared<WeakRef>();
  absl::Mutex mutex_;
  SteadyCondVar changed_;
  WriteQueue queue_ ABSL_GUARDED_BY(mutex_);
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WRITE_SCHEDULER_H_
