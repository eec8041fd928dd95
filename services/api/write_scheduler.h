// Starts expensive writes when their WriteQueue allows it. Cheap writes do not pass through here,
// so they never wait for more than the expensive writes that are in flight.
//
// Thread-safety: all methods may be called from any thread. Callbacks run without a lock, on the
// scheduler's thread or on a thread that calls Submit().
#ifndef SYNOD_SERVICES_API_WRITE_SCHEDULER_H_
#define SYNOD_SERVICES_API_WRITE_SCHEDULER_H_

#include <cstdint>
#include <functional>
#include <optional>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/steady_wait.h"
#include "services/api/write_queue.h"

namespace synod::api {

class WriteScheduler {
 public:
  // Writes up to this cost (kv::EstimateApplyCost) are proposed without being scheduled.
  static constexpr int64_t kMaxCheapCost = 16;

  // `now` returns the monotonic time in which deadlines are given.
  explicit WriteScheduler(std::function<absl::Duration()> now);
  WriteScheduler(const WriteScheduler&) = delete;
  WriteScheduler& operator=(const WriteScheduler&) = delete;

  // Precondition: every submitted write has expired or finished.
  ~WriteScheduler();

  // Calls `write.start` when it is the write's turn, or `write.expire` if its deadline passes
  // first. Returns false, and calls neither, if the client's share of the queue is full.
  bool Submit(WriteQueue::Write write);

  // Must be called once for each write that was started. See WriteQueue::Finish().
  void Finish(const WriteQueue::Charge& charge, std::optional<absl::Duration> apply_time);

 private:
  void Run();

  const std::function<absl::Duration()> now_;
  absl::Mutex mutex_;
  SteadyCondVar changed_;
  WriteQueue queue_ ABSL_GUARDED_BY(mutex_);
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WRITE_SCHEDULER_H_
