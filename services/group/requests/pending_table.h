// Proposals of this node's clients that have not been answered yet.
//
// Each is answered exactly once: when this replica applies its command, when its deadline passes,
// or when its leader has been replaced and the command did not make it.
//
// Thread-safety: all methods from any thread.
#ifndef SYNOD_SERVICES_GROUP_REQUESTS_PENDING_TABLE_H_
#define SYNOD_SERVICES_GROUP_REQUESTS_PENDING_TABLE_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "absl/types/span.h"
#include "common/base/ids.h"
#include "services/group/requests/completion_pool.h"
#include "services/group/requests/outcome.h"
#include "services/kv/types.h"
#include "services/paxos/value.h"

namespace synod::group {

class PendingTable {
 public:
  // For answers that are made and have not reached their clients' calls.
  static constexpr size_t kMaxMemory = 128 << 20;

  // Sequences count upwards from `first_sequence`, which no earlier life of this node used.
  // `answers` outlives the table.
  PendingTable(NodeId self, uint64_t first_sequence, size_t max_pending,
               CompletionPool* completions)
      : self_(self),
        max_pending_(max_pending),
        completions_(completions),
        next_sequence_(first_sequence) {}

  // Proposes by `post`, which is called in the order of the ids and must not come back here. The
  // command's id; nothing when the table is full or `post` says no, and `done` is left alone.
  std::optional<paxos::CommandId> Add(absl::Duration deadline, ProposeDone& done,
                                      absl::FunctionRef<bool(paxos::CommandId)> post);

  // For each command whether a client of this node waits for its result.
  std::vector<bool> ArePending(absl::Span<const paxos::CommandId> commands) const;

  // Takes memory for an answer from when it is made until its client's call has it. False when
  // there is none left: answers are made faster than they are told.
  bool ReserveMemory(size_t bytes);

  // The result of an applied command; one that is not pending any more is ignored.
  struct Applied {
    uint64_t sequence = 0;
    kv::Result result;
    size_t memory = 0;  // taken for it
  };
  void Resolve(std::vector<Applied> applied);

  // Fails those with these sequences.
  void Fail(absl::Span<const uint64_t> sequences, Failure failure);

  // Fails those with a sequence at or below this one.
  void FailThrough(uint64_t sequence, Failure failure);

  void FailAll(Failure failure);

  // Fails with kTimeout what is past its deadline. Cheap when nothing is.
  void Expire(absl::Duration now);

  size_t size() const;
  uint64_t failed_total() const;

 private:
  struct Pending {
    absl::Duration deadline;
    ProposeDone done;
  };
  CompletionPool::Completion MakeCompletion(ProposeDone done, Applied applied);
  template <class Predicate>
  std::vector<CompletionPool::Completion> FailIf(Predicate predicate, Failure failure)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const NodeId self_;
  const size_t max_pending_;
  CompletionPool* const completions_;
  std::atomic<size_t> memory_{0};  // taken

  mutable absl::Mutex mutex_;
  uint64_t next_sequence_ ABSL_GUARDED_BY(mutex_);
  std::map<uint64_t, Pending> pending_ ABSL_GUARDED_BY(mutex_);
  uint64_t failed_total_ ABSL_GUARDED_BY(mutex_) = 0;
  // No pending deadline is earlier; it may be that of one already answered.
  absl::Duration earliest_deadline_ ABSL_GUARDED_BY(mutex_) = absl::InfiniteDuration();
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_REQUESTS_PENDING_TABLE_H_
