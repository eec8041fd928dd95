// Flow control and fairness for the writes that a member proposes. The log is applied in order, so
// a write waits for everything that was proposed before it. The applier's time therefore has to be
// divided before proposing. Scheduling is local to a member and never changes a result.
#ifndef SYNOD_SERVICES_API_SCHEDULING_WRITE_SCHEDULER_H_
#define SYNOD_SERVICES_API_SCHEDULING_WRITE_SCHEDULER_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <optional>
#include <utility>
#include <vector>

#include "absl/container/node_hash_map.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/lifetime_guard.h"
#include "common/base/monotonic_time.h"
#include "common/limits/client_id.h"
#include "common/limits/fair_queue.h"
#include "common/limits/fair_share.h"
#include "common/thread/thread_worker.h"
#include "services/replication/interface/backend.h"

namespace synod::api {

// Decides when writes start:
//   1. A write in flight reserves the time that its client's recent operations took to apply. There
//      is a minimum per operation and per byte, which bounds the harm of a sudden change.
//   2. A client starts writes, in order, while it has reserved less than kWindow, and all clients
//      together less than kTotalWindow. Waiting clients are served round-robin (see FairQueue).
//   3. A write whose work is unbounded reserves a whole additional window of its client. It can
//   take
//      much longer than that. A long scan can also be repeated at no cost to its client, so only
//      one is in flight, however many clients there are.
//   4. While others are writing too, a client is paused so that it uses at most a third of the
//      time. Otherwise a slightly slower member would fall behind, and so would its reads. The
//      pause after a long scan applies to the long scans of all clients.
//
// Without authentication, a client can evade its own pause by opening more connections, but it
// gains no advantage over other hosts.
//
// Thread safety: not thread-safe. WriteScheduler does the locking and supplies the current time.
class WriteQueue {
 public:
  static constexpr absl::Duration kWindow = absl::Milliseconds(16);
  static constexpr absl::Duration kTotalWindow = absl::Milliseconds(64);

  // What is known about the time that a write takes to apply.
  enum class Cost : uint8_t {
    kEstimated,    // It follows from the size of the request.
    kWholeWindow,  // The estimate was too low, so the write reserves kWindow.
    kUnbounded,    // The write changes users or roles, or revokes a large lease.
    kLongScan,     // Also unbounded. The write reads very many keys, and may change none.
  };

  struct Write {
    // Prepares another attempt of a transaction that has exceeded its allowance. The transaction
    // first gets a whole window, because long scans have to wait for each other.
    void RaiseAllowance();
    bool is_unbounded() const { return cost >= Cost::kUnbounded; }

    ClientId client{};
    int64_t operations = 1;
    size_t bytes = 0;
    Cost cost = Cost::kEstimated;
    // The deleted keys that comparisons step over, which the allowance does not cover.
    int64_t compared_dead_keys = 0;
    // The remaining fields are set when the write starts.
    absl::Duration reserved_time{};
    uint32_t allowance = 0;  // See kv::CommandHeader.
  };

  struct Waiter {
    Write write{};
    MonotonicTime deadline{};
    // Receives the started write, or nullopt if the deadline passes first.
    std::function<void(std::optional<Write>)> done{};
  };

  // `max_waiters` is shared fairly among clients (see FairShare).
  explicit WriteQueue(size_t max_waiters) : queue_slots_(max_waiters) {}

  // Starts `write` and returns true if it does not have to wait.
  bool TryStart(Write& write, MonotonicTime now);
  // Returns false and drops `waiter` if its client has used up its share of the queue.
  bool Add(Waiter waiter, MonotonicTime now);
  // Starts, removes and returns the writes whose turn has come.
  std::vector<Waiter> TakeReady(MonotonicTime now);
  // Must be called once for each started write. The result's `apply_time` is zero if unknown.
  void Finish(const Write& write, const kv::Result& result, MonotonicTime now);

  // Removes and returns the waiters whose deadline has passed. Also resumes paused clients and
  // forgets idle ones. The running time is linear in the number of clients and waiters.
  std::vector<Waiter> Poll(MonotonicTime now);

  bool has_waiters() const { return queue_slots_.used() > 0; }
  size_t account_count() const { return accounts_.size(); }

 private:
  struct Account {
    bool HasRoom(MonotonicTime now) const { return reserved_time < kWindow && paused_until <= now; }

    std::list<Waiter> waiters;
    absl::Duration reserved_time;
    // Exponentially decaying sums over the applied writes.
    double recent_nanoseconds = 0;
    double recent_operations = 0;
    // Each write under contention advances this time. It may be slightly in the past, so that a
    // client that has been idle can send a burst before it is paused.
    MonotonicTime paused_until = MonotonicTime::InfinitePast();
    bool is_scheduled = false;  // The account is in one of the run queues.
  };

  // A client's bounded writes share an account, and each unbounded cost has its own.
  Account& AccountOf(const Write& write) {
    const Cost cost = write.is_unbounded() ? write.cost : Cost::kEstimated;
    return accounts_[std::pair(write.client.groups().back(), cost)];
  }
  void Start(Account& account, Write& write, MonotonicTime now);
  void Schedule(Account& account, MonotonicTime now);
  Account* PopNextAccount(MonotonicTime now);  // Returns null if no write may start.

  FairShare queue_slots_;
  absl::node_hash_map<std::pair<uint64_t, Cost>, Account> accounts_;
  FairQueue<Account*> run_queue_;
  FairQueue<Account*> scan_run_queue_;
  // When the next long scan may start. Infinite while one is in flight.
  MonotonicTime next_scan_time_ = MonotonicTime::InfinitePast();
  absl::Duration reserved_time_;
  // The client and Result::remote_commands of the last write. A change indicates competition.
  std::optional<std::pair<uint64_t, int64_t>> last_writers_;
  MonotonicTime contended_until_ = MonotonicTime::InfinitePast();
};

// Runs a WriteQueue. The methods correspond to those of WriteQueue.
//
// Thread safety: all methods may be called from any thread. Callbacks run with no lock held, on the
// scheduler's thread.
class WriteScheduler {
 public:
  // `backend` must outlive this object.
  WriteScheduler(cluster::Backend* backend, size_t max_waiters);
  WriteScheduler(const WriteScheduler&) = delete;
  WriteScheduler& operator=(const WriteScheduler&) = delete;

  // Precondition: every write has expired or finished.
  ~WriteScheduler();

  // Returns the size of `request`. The caller sets the client.
  WriteQueue::Write Describe(const kv::Request& request) const;

  bool TryStart(WriteQueue::Write& write);
  bool Add(WriteQueue::Waiter waiter);

  // A write that timed out may still be in the log, waiting to be applied. It therefore counts as
  // in flight until a linearizable read shows that this node has caught up with the log. Otherwise
  // a client could use short deadlines to fill the log with slow writes.
  void Finish(const WriteQueue::Write& write, const group::ProposeOutcome& outcome);

 private:
  void Release(const WriteQueue::Write& write, const kv::Result& result);
  absl::Duration RunOnce();

  cluster::Backend* const backend_;
  LifetimeGuard lifetime_;
  absl::Mutex mutex_;
  WriteQueue queue_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime next_poll_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
  ThreadWorker worker_{"write-scheduler"};
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_SCHEDULING_WRITE_SCHEDULER_H_
