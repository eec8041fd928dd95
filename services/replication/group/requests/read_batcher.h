// Batches the linearizable reads of this node's clients into rounds. For each round, the consensus
// core confirms one read index, which is a slot at or after the last acknowledged write. Once this
// replica has applied that slot, the round's reads are done.
//
//   waiting --StartRound()--> in round --OnConfirmed()--> awaiting apply --OnApplied()--> done
//
// Invariant: a read joins a round only if it arrived before the round started (Ongaro's Raft
// dissertation, 2014, section 6.4).
//
// On a fast network, at most one round is in flight, and the reads that arrive in the meantime form
// the next round. If even the fastest recent rounds took milliseconds, rounds overlap, so that a
// read waits for only a fraction of a round trip before its round starts.
//
// Thread safety: all methods are thread-safe. The driver, which runs the consensus core, calls
// StartRound(), OnConfirmed() and RequeueRound(). The applier, which applies chosen slots, calls
// OnApplied().
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_READ_BATCHER_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_READ_BATCHER_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "services/replication/group/requests/completion_pool.h"
#include "services/replication/group/requests/outcome.h"

namespace synod::group {

class ReadBatcher {
 public:
  // `applied` is the initial applied slot. `completions` must outlive this object.
  ReadBatcher(size_t max_reads, Slot applied, CompletionPool* completions)
      : max_reads_(max_reads), completions_(completions), applied_slot_(applied) {}

  enum class AddResult {
    kNeedsNewRound,  // The caller must wake the driver to start a round.
    kJoined,         // The driver does not need to be woken.
    kFull,           // The read was rejected, and `done` was not consumed.
  };
  enum class Dispatch : uint8_t {
    kCompletionPool,
    kInline,  // `done` runs on the thread that completes the read, and must not block.
  };
  // If the read is accepted and `round` is not null, sets `*round` to the round that it will join.
  AddResult Add(MonotonicTime deadline, ReadCallback& done, uint64_t* round = nullptr,
                Dispatch dispatch = Dispatch::kCompletionPool);

  // Starts a round for all waiting reads and returns its ID. Returns nullopt if no read is waiting
  // or the round is not due yet.
  std::optional<uint64_t> StartRound(MonotonicTime now);

  // Returns the time at which an overlapping round is due for the waiting reads, or the infinite
  // future if there is no such time.
  MonotonicTime NextOverlapTime() const;

  // Requeues the reads of the most recent round, which the core rejected.
  void RequeueRound(uint64_t round);

  // Records that the reads of `round` and of all earlier rounds can be served once `slot` is
  // applied. Ignores stale rounds.
  void OnConfirmed(uint64_t round, Slot slot, MonotonicTime now);

  void OnApplied(Slot slot);

  // Fails all reads whose read index has not been confirmed yet, and ends the rounds in flight.
  void FailUnconfirmed(Failure failure);

  void FailAll(Failure failure);

  // Fails the reads whose deadlines have passed. Reads that are waiting for their slot to be
  // applied fail with kTimeoutNotApplied, which means that this replica is lagging. All other reads
  // fail with kTimeout.
  void Expire(MonotonicTime now);

  size_t size() const;  // Number of pending reads.

 private:
  struct Read {
    MonotonicTime deadline;
    ReadCallback done;
    Dispatch dispatch;
  };
  using Batch = std::vector<Read>;
  struct Round {
    uint64_t id;
    MonotonicTime start_time;
    Batch reads;
  };

  struct Completions {
    std::vector<CompletionPool::Completion> pooled;
    std::vector<CompletionPool::Completion> inlined;
  };

  MonotonicTime NextOverlapTimeLocked() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Run(Completions completions) ABSL_LOCKS_EXCLUDED(mutex_);
  void Complete(Batch& batch, Failure failure, Completions& completions)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void ExpireBatch(Batch& batch, MonotonicTime now, Failure failure, Completions& completions)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CompleteUnconfirmed(Failure failure, Completions& completions)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const size_t max_reads_;
  CompletionPool* const completions_;

  mutable absl::Mutex mutex_;
  size_t size_ ABSL_GUARDED_BY(mutex_) = 0;
  Slot applied_slot_ ABSL_GUARDED_BY(mutex_);
  Batch waiting_reads_ ABSL_GUARDED_BY(mutex_);
  uint64_t round_ ABSL_GUARDED_BY(mutex_) = 0;        // ID of the most recent round.
  std::deque<Round> rounds_ ABSL_GUARDED_BY(mutex_);  // The rounds in flight, oldest first.
  // Estimated duration of a round without queueing. It falls immediately and rises slowly.
  absl::Duration round_trip_ ABSL_GUARDED_BY(mutex_);
  std::map<Slot, Batch> awaiting_apply_ ABSL_GUARDED_BY(mutex_);
  // Lower bound on the pending deadlines. It may be the deadline of a read that has already
  // completed.
  MonotonicTime earliest_deadline_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfiniteFuture();
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_READ_BATCHER_H_
