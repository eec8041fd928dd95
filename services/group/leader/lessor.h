// Revokes expired leases, renews leases and reports their remaining TTL. Active only on the leader
// (leader_tasks.h).
//
//   takeover    A new leader claims the leases through the log. It then resets each lease to its
//               full or checkpointed TTL, plus one election timeout.
//   renewal     A renewal is acknowledged once a quorum has confirmed this replica's leadership
//               after the request arrived. Nothing is written to the log.
//   expiry      An expired lease is revoked through the log. Small leases are revoked in batches
//               and large leases one at a time, so that other writes are applied in between.
//   checkpoint  The deadline of a lease that is not being renewed is written to the log once. While
//               such leases exist, the leader advances the lease time (kv/leases.h), so that the
//               next leader continues their TTLs instead of restarting them.
//
// Invariants:
//   1. A lease does not expire until its TTL has elapsed since the last acknowledged renewal, even
//      across leader changes. The takeover invalidates the decisions of previous leaders
//      (kv/leases.h), and the extra election timeout covers the maximum delay of an acknowledgment.
//   2. The log never holds an earlier deadline than an acknowledged renewal granted. The first
//      renewal after a checkpoint therefore goes through the log, as in etcd.
//   3. Every proposal names the grant that it refers to, because a lease ID can be revoked and
//      granted again while the proposal is in flight.
//
// Thread safety: all methods are thread-safe.
#ifndef SYNOD_SERVICES_GROUP_LEADER_LESSOR_H_
#define SYNOD_SERVICES_GROUP_LEADER_LESSOR_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "absl/types/span.h"
#include "services/group/group.h"
#include "services/group/leader/lease_expiry_queue.h"
#include "services/group/leader/lease_query.h"

namespace synod::group {

class Lessor {
 public:
  struct Options {
    absl::Duration election_timeout;
  };

  // The lessor must remain alive until the group has stopped.
  Lessor(const Options& options, Group* group);

  // Evaluates the queries and runs `done` exactly once, no later than `deadline`.
  void Query(std::vector<LeaseQuery> queries, absl::Duration deadline, LeaseResultsDone done);

  // Must be called with every applied result, in order (Host::OnResults).
  void OnApplied(absl::Span<const kv::Result> results);

 private:
  using Done = std::function<void()>;
  using Deadlines = std::vector<kv::LeaseCheckpointRequest::Deadline>;

  // State that is reset on each takeover.
  struct Term {
    absl::Duration start{};            // monotonic time of the takeover
    absl::Duration origin{};           // monotonic time that corresponds to lease time zero
    absl::Duration last_checkpoint{};  // monotonic
    size_t small_revocations = 0;      // in flight
    bool large_revocation = false;     // One is in flight, or the pause after it has not ended.
    std::deque<GrantRef> large{};      // Expired leases waiting for a large revocation.
  };

  bool HasTakenOver(const paxos::Ballot& ballot);
  void TakeOver(const paxos::Ballot& ballot, Done done);
  // Adds the stored leases with IDs greater than `after` to the expiry queue, one page at a time.
  void Load(const paxos::Ballot& ballot, int64_t after, Done done);
  void RevokeExpired();
  void OnRevoked(const paxos::Ballot& ballot, const kv::LeaseRevokeRequest& request,
                 const ProposeOutcome& outcome);
  void AllowLargeRevocation(const paxos::Ballot& ballot);
  // Writes the checkpoints that are due, page by page, starting at lease ID `from`.
  void Checkpoint(const paxos::Ballot& ballot, int64_t from, Done done);
  // Precondition: the checkpoint state of the leases in `request` is kPending.
  void ProposeCheckpoint(const paxos::Ballot& ballot, const kv::LeaseCheckpointRequest& request,
                         Done done);
  // Adds to `to_clear` the checkpoint that must be cleared before the lease can be renewed.
  LeaseResult Evaluate(const LeaseQuery& query, const kv::ReadView& view, Deadlines& to_clear)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  // Proposes `request`, tagged with `ballot`. The outcome is known unless this replica loses
  // leadership.
  void Propose(const paxos::Ballot& ballot, const kv::Request& request, ProposeDone done);
  bool IsActiveAt(const paxos::Ballot& ballot) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return expiry_queue_.has_value() && ballot_ == ballot;
  }
  absl::Duration Now() const { return deps_.clock->Monotonic(); }

  const Options options_;
  Group* const group_;
  const Group::Deps& deps_;

  absl::Mutex mutex_;
  paxos::Ballot ballot_ ABSL_GUARDED_BY(mutex_);  // Ballot of the last takeover.
  std::optional<LeaseExpiryQueue> expiry_queue_
      ABSL_GUARDED_BY(mutex_);  // Reset when `ballot_` has ended.
  Term term_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LEADER_LESSOR_H_
