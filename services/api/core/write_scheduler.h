// Flow control and fairness for the writes that a member proposes.
#ifndef SYNOD_SERVICES_API_CORE_WRITE_SCHEDULER_H_
#define SYNOD_SERVICES_API_CORE_WRITE_SCHEDULER_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <thread>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/lifetime_guard.h"
#include "common/base/monotonic_time.h"
#include "common/base/steady_wait.h"
#include "common/limits/client_id.h"
#include "common/limits/fair_queue.h"
#include "common/limits/fair_share.h"
#include "services/cluster/interface/backend.h"

namespace synod::api {

// Decides when expensive writes are proposed. The goal is to give each client a fair share of the
// applier (the thread that applies the log to the store).
//
// The log is applied in order, so a write waits for everything that was proposed before it.
// Fairness therefore has to be enforced before proposing:
//   1. The total cost of a client's in-flight writes is at most kv::kMaxApplyCost.
//   2. The total cost of all in-flight writes is at most 4 * kv::kMaxApplyCost. Waiting clients
//      are served round-robin (see FairQueue). A user cannot get a larger share by using more
//      connections or by posing as several clients behind a proxy.
//   3. If applying a write takes longer than expected, its client is paused for three times the
//      extra time. Each member thus limits a client to about a quarter of the applier's time.
//
// A write whose cost cannot be predicted is charged kv::kMaxApplyCost, so a client can run only one
// such write at a time. The writes of one client start in the order in which they were added.
//
// Thread safety: not thread-safe. WriteScheduler does the locking and supplies the current time.
class WriteQueue {
 public:
  // The cost of a write and the client that it is charged to.
  struct Charge {
    ClientId client{};
    int64_t cost = 0;  // kv::EstimateApplyCost()
  };

  struct Write {
    Charge charge{};
    MonotonicTime deadline{};
    // The owner of the queue calls exactly one of these callbacks.
    std::function<void()> start{};
    std::function<void()> expire{};
  };

  // `max_waiting_writes` limits the number of writes that have not started. This capacity is shared
  // fairly among clients (see FairShare).
  explicit WriteQueue(size_t max_waiting_writes) : queue_slots_(max_waiting_writes) {}

  // Queues `write`. Returns false and drops the write if the client has used up its share of the
  // queue.
  bool Add(Write write, MonotonicTime now);

  // Removes and returns the writes that are ready to start. Finish() must be called for each of
  // them.
  std::vector<Write> TakeReady(MonotonicTime now);

  // Removes and returns the waiting writes whose deadline has passed. Also resumes clients whose
  // pause has ended and removes idle clients. The running time is linear in the size of the queue.
  std::vector<Write> Poll(MonotonicTime now);

  // Reports that a write is no longer in flight.
  void Finish(const Charge& charge, absl::Duration apply_time, MonotonicTime now);

  // Returns true if no client is paused or has a waiting or in-flight write.
  bool empty() const { return accounts_.empty(); }

 private:
  struct Account {
    // Returns whether the per-client limits allow the first waiting write to start.
    bool CanStart(MonotonicTime now) const;
    bool IsIdle(MonotonicTime now) const {
      return waiting_writes.empty() && !scheduled && cost_in_flight == 0 && paused_until <= now;
    }

    std::list<Write> waiting_writes;
    int64_t cost_in_flight = 0;
    MonotonicTime paused_until = MonotonicTime::InfinitePast();
    bool scheduled = false;  // The client is in `run_queue_` or is `next_account_`.
  };

  // Adds the client to the run queue if it can start a write and is not already scheduled.
  void Schedule(Account& account, MonotonicTime now);

  FairShare queue_slots_;
  std::map<ClientId, Account> accounts_;
  FairQueue<Account*> run_queue_;
  Account* next_account_ = nullptr;  // Runs next, once the total cost limit allows it.
  int64_t cost_in_flight_ = 0;
};

// Decides when writes are proposed. A cheap write is proposed immediately unless too many cheap
// writes are already in flight. All other writes wait in a WriteQueue, so that no single client can
// flood the replication pipeline.
//
// Thread safety: all methods may be called from any thread. Callbacks run with no lock held, on the
// scheduler's thread or on a thread that calls Submit().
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
