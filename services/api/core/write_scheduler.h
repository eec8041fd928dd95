// Decides when writes are proposed. A cheap write is proposed immediately unless too many cheap
// writes are already in flight. All other writes wait in a WriteQueue, so that no single client can
// flood the replication pipeline.
//
// Thread safety: all methods may be called from any thread. Callbacks run with no lock held, on the
// scheduler's thread or on a thread that calls Submit().
#ifndef SYNOD_SERVICES_API_CORE_WRITE_SCHEDULER_H_
#define SYNOD_SERVICES_API_CORE_WRITE_SCHEDULER_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/lifetime_guard.h"
#include "common/base/steady_wait.h"
#include "services/api/core/write_queue.h"
#include "services/cluster/interface/backend.h"

namespace synod::api {

class WriteScheduler {
 public:
  // Maximum cost (kv::EstimateApplyCost) of a cheap write.
  static constexpr int64_t kMaxCheapCost = 16;
  // Limit on the total cost of in-flight writes that bypassed the queue.
  static constexpr int64_t kMaxUnqueuedCost = 2048;

  // `backend` must outlive this object.
  explicit WriteScheduler(cluster::Backend* backend);
  WriteScheduler(const WriteScheduler&) = delete;
  WriteScheduler& operator=(const WriteScheduler&) = delete;

  // Precondition: every submitted write has expired or finished.
  ~WriteScheduler();

  // Returns true if a write of this cost may be proposed immediately. The caller must then call
  // FinishUnqueued() for it. Lock-free.
  bool TryStartUnqueued(int64_t cost);

  // Queues `write`. Calls `write.start` when the write's turn comes, or `write.expire` if the
  // deadline passes first. If the client has used up its share of the queue, returns false without
  // calling either callback.
  bool Submit(WriteQueue::Write write);

  // Reports the outcome of a write that was started from the queue. A write that timed out may
  // still be in the log, waiting to be applied. It therefore counts as in flight until a
  // linearizable read shows that this node has caught up with the log. Otherwise a client could use
  // short deadlines to fill the log with slow writes.
  void Finish(const WriteQueue::Charge& charge, const group::ProposeOutcome& outcome);
  void FinishUnqueued(int64_t cost, const group::ProposeOutcome& outcome);

 private:
  void Release(const WriteQueue::Charge& charge, absl::Duration apply_time);
  // Performs a linearizable read and then calls `release` with the time spent waiting for the log
  // to be applied. `release` is not called if the scheduler has been destroyed by then.
  void RunAfterApplierCatchesUp(std::function<void(absl::Duration)> release);
  void Run();

  cluster::Backend* const backend_;
  LifetimeGuard lifetime_;
  std::atomic<int64_t> unqueued_cost_{0};
  absl::Mutex mutex_;
  SteadyCondVar queue_changed_;
  WriteQueue queue_ ABSL_GUARDED_BY(mutex_);
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_WRITE_SCHEDULER_H_
