// Tracks the outstanding proposals that this node has made for its clients.
//
// Each proposal completes exactly once: when this replica applies the command, when the deadline
// expires, or when the command is lost in a leader change. A proposal that has failed may still be
// applied. If it has a LateResultHandler, that handler then receives the result.
//
// Thread safety: all methods are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_PENDING_TABLE_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_PENDING_TABLE_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"
#include "absl/types/span.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "services/paxos/value.h"
#include "services/replication/group/requests/completion_pool.h"
#include "services/replication/group/requests/outcome.h"
#include "services/store/kv/model/types.h"

namespace synod::group {

class PendingTable {
 public:
  // Memory limit for results that have been produced but not yet delivered, in bytes.
  static constexpr size_t kMaxUndeliveredResultBytes = 128 << 20;
  // A larger result goes to a completion worker, regardless of ProposeOptions::executor.
  static constexpr size_t kMaxSmallResultBytes = 64 << 10;
  // Limits on the LateResultHandlers of failed proposals. The wait is measured from the deadline.
  // New handlers are dropped first, because the oldest command is the one that delays the others.
  static constexpr size_t kMaxLateHandlerBytes = 16 << 20;
  static constexpr absl::Duration kMaxLateResultWait = absl::Hours(1);

  // Sequence numbers start at `first_sequence`, which should be random so that this node does not
  // reuse command IDs after a restart. `completions` must outlive the table.
  PendingTable(NodeId self, uint64_t first_sequence, size_t max_pending,
               CompletionPool* completions)
      : self_(self),
        max_pending_(max_pending),
        completions_(completions),
        next_sequence_(first_sequence) {}

  // Assigns a command ID, submits the proposal by calling `post`, and returns the ID. `post` is
  // called in ID order and must not reenter the table. Returns nullopt, without consuming `done`,
  // if the table is full or `post` returns false.
  std::optional<paxos::CommandId> Add(MonotonicTime deadline, ProposeCallback& done,
                                      absl::FunctionRef<bool(paxos::CommandId)> post,
                                      ProposeOptions options = {});

  // Returns, for each command, whether a local client or a LateResultHandler is waiting for its
  // result.
  std::vector<bool> ArePending(absl::Span<const paxos::CommandId> commands) const;

  // Reserves memory for a result. The memory is released when the result is delivered. Returns
  // false if the total would exceed kMaxUndeliveredResultBytes. This happens when results are
  // produced faster than they are delivered.
  bool ReserveMemory(size_t bytes);

  // Result of an applied command. Resolve() ignores commands that are no longer pending.
  struct AppliedCommand {
    uint64_t sequence = 0;
    kv::Result result;
    size_t reserved_bytes = 0;  // Bytes reserved with ReserveMemory().
  };
  void Resolve(std::vector<AppliedCommand> applied);

  // Fails the proposals with the given sequence numbers.
  void Fail(absl::Span<const uint64_t> sequences, Failure failure);

  // Fails all proposals with a sequence number up to and including `sequence`.
  void FailThrough(uint64_t sequence, Failure failure);

  void FailAll(Failure failure);

  // Fails expired proposals with kTimeout. Cheap if no proposal has expired.
  void Expire(MonotonicTime now);

  size_t size() const;
  uint64_t failed_total() const;

 private:
  struct PendingProposal {
    MonotonicTime deadline;
    ProposeCallback done;
    ProposeOptions options;
  };
  CompletionPool::Completion MakeCompletion(ProposeCallback&& done, AppliedCommand&& applied);
  template <class Predicate>
  std::vector<CompletionPool::Completion> FailIf(Predicate predicate, Failure failure)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const NodeId self_;
  const size_t max_pending_;
  CompletionPool* const completions_;
  std::atomic<size_t> reserved_bytes_{0};  // Total reserved with ReserveMemory().

  mutable absl::Mutex mutex_;
  uint64_t next_sequence_ ABSL_GUARDED_BY(mutex_);
  std::map<uint64_t, PendingProposal> pending_ ABSL_GUARDED_BY(mutex_);
  // Failed proposals whose `late_handler` is waiting.
  std::map<uint64_t, PendingProposal> overdue_ ABSL_GUARDED_BY(mutex_);
  size_t overdue_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  uint64_t failed_total_ ABSL_GUARDED_BY(mutex_) = 0;
  // Lower bound on the pending deadlines. It may be the deadline of a proposal that has already
  // completed.
  MonotonicTime earliest_deadline_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfiniteFuture();
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_PENDING_TABLE_H_
