// Revokes expired leases, renews leases and reports their remaining TTL. The lessor is active only
// on the leader (see group/pipeline/leader_tasks.h).
//
//   takeover    A new leader commits a command to take over the leases. It then resets each lease
//               to its full or checkpointed TTL, plus one election timeout.
//   renewal     A renewal is acknowledged within one election timeout of the start of a read that
//               confirmed this replica's leadership. Nothing is written to the log.
//   expiry      An expired lease is revoked through the log. Leases with many keys are revoked
//               one at a time, so that other writes can be applied in between.
//   checkpoint  If a lease is not being renewed, its deadline is written to the log once. While
//               such leases exist, the leader also advances a replicated clock (kv/lease/leases.h),
//               so that the next leader resumes their countdowns instead of restarting them.
//
// Invariants:
//   1. A lease does not expire until its TTL has elapsed since the last acknowledged renewal, even
//      across leader changes. After a takeover, lease commands from earlier leaders are rejected
//      by the state machine. The extra election timeout covers any renewal that the previous
//      leader acknowledges late.
//   2. A deadline in the log never cuts short the TTL granted by an acknowledged renewal. The first
//      renewal after a checkpoint therefore goes through the log, as in etcd.
//   3. Every proposal includes the lease's grant ID (kv::Lease::grant_id), because the lease can
//      be revoked and its ID reused while the proposal is in flight.
//
// A leader change extends a lease only by the duration of the election, plus one election timeout,
// plus the time since the replicated clock last advanced.
//
// Thread safety: all methods are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_LEASE_LESSOR_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_LEASE_LESSOR_H_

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
#include "common/base/monotonic_time.h"
#include "services/replication/cluster/lease/lease_expiry_queue.h"
#include "services/replication/group/group.h"
#include "services/replication/interface/lease_query.h"

namespace synod::cluster {

class Lessor {
 public:
  struct Options {
    absl::Duration election_timeout;
    kv::CommandLimits command_limits = {};
    // While this returns true, a lease expires only if its keys are readable.
    std::function<bool()> may_be_damaged = [] { return false; };
  };

  // The lessor must remain alive until the group has stopped.
  Lessor(const Options& options, group::Group* group);

  // Evaluates the queries (renewals and TTL lookups) and runs `done` exactly once, no later than
  // `deadline`. A query with a grant ID can reuse an earlier confirmation, because its sender has
  // found that grant with a linearizable read. `done` then runs before this method returns.
  void Query(std::vector<LeaseQuery> queries, MonotonicTime deadline, LeaseResultsCallback done);

  // Must be called with the result of every applied command, in order (see group::Host::OnResults).
  void OnApplied(absl::Span<const kv::Result> results);

 private:
  using DoneCallback = std::function<void()>;
  using Deadlines = std::vector<kv::LeaseCheckpointRequest::Deadline>;

  // State that is reset on each takeover.
  struct TakeoverState {
    MonotonicTime start_time{};            // Time of the takeover.
    MonotonicTime lease_clock_origin{};    // Time when the replicated clock was 0.
    MonotonicTime last_checkpoint_time{};  // Time of the last checkpoint.
    // Start of the latest read that confirmed the leadership.
    MonotonicTime confirmation_time = MonotonicTime::InfinitePast();
    size_t small_revocations_in_flight = 0;  // "Small" and "large" refer to a lease's key count.
    bool large_revocation_active = false;    // Stays true for a short pause afterward.
    std::deque<GrantRef> large_revocation_queue{};  // Expired leases with many keys.
  };

  bool HasTakenOver(const paxos::Ballot& ballot);
  void TakeOver(const paxos::Ballot& ballot, DoneCallback done);
  // Adds the stored leases with IDs greater than `after_id` to the expiry queue, one page at a
  // time.
  void LoadLeases(const paxos::Ballot& ballot, int64_t after_id, DoneCallback done);
  void RevokeExpired();
  void OnRevoked(const paxos::Ballot& ballot, const kv::LeaseRevokeRequest& request,
                 const group::ProposeOutcome& outcome);
  void AllowNextLargeRevocation(const paxos::Ballot& ballot);
  // Writes the checkpoints that are due, page by page, starting at lease `first_id`.
  void WriteCheckpoints(const paxos::Ballot& ballot, int64_t first_id, DoneCallback done);
  // Precondition: `expiry_queue_` has marked the checkpoints of the leases in `request` as
  // kPending.
  void ProposeCheckpoint(const paxos::Ballot& ballot, const kv::LeaseCheckpointRequest& request,
                         DoneCallback done);
  // Returns kRetry for every query unless the leadership was confirmed within `max_age`.
  std::vector<LeaseResult> EvaluateAll(absl::Span<const LeaseQuery> queries,
                                       absl::Duration max_age);
  // Evaluates one query. If the lease cannot be renewed until its checkpoint is cleared, adds the
  // lease to `checkpoints_to_clear`.
  LeaseResult Evaluate(const LeaseQuery& query, Deadlines& checkpoints_to_clear)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  // Proposes `request`, tagged with `ballot`. The proposal has no deadline, so its outcome can be
  // unknown only if this replica loses leadership.
  void Propose(const paxos::Ballot& ballot, const kv::Request& request,
               group::ProposeCallback done);
  bool IsActiveAt(const paxos::Ballot& ballot) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return expiry_queue_.has_value() && ballot_ == ballot;
  }
  MonotonicTime Now() const { return deps_.clock->Monotonic(); }

  const Options options_;
  group::Group* const group_;
  const group::Group::Deps& deps_;

  absl::Mutex mutex_;
  paxos::Ballot ballot_ ABSL_GUARDED_BY(mutex_);  // Ballot of the last takeover.
  std::optional<LeaseExpiryQueue> expiry_queue_
      ABSL_GUARDED_BY(mutex_);  // Reset when leadership is lost.
  TakeoverState takeover_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_LEASE_LESSOR_H_
