// Ends the leases whose time is over, and answers how long the others have left: duties of the
// leader (leader_tasks.h).
//
//   take-over   A new leader says through the log that the leases are its own. Then it gives each
//               its TTL again, or what was noted of it, and an election timeout more.
//   renewal     It is answered when a quorum has confirmed, after the question came, that this
//               replica leads. Nothing goes through the log.
//   expiry      An expired lease is revoked through the log. Small leases go a few at a time and
//               large ones one at a time, so that other writes are applied in between.
//   checkpoint  The deadline of a lease that is not being renewed is written to the log once. While
//               such leases exist, the leader advances the lease time (kv/leases.h), so that the
//               next leader continues their TTLs instead of restarting them.
//
// Invariants:
//   1. A lease does not end before its TTL has passed since the last renewal was acknowledged,
//      whoever leads: what an earlier leader decided is void once the leases are taken over
//      (kv/leases.h), and a later one gives an election timeout more than any acknowledgement could
//      be late.
//   2. The log holds no shorter rest than an acknowledged renewal gave. So the first renewal after
//      a checkpoint does go through the log, as in etcd.
//   3. Every proposal names the grant that it refers to, because a lease ID can be revoked and
//      granted again while the proposal is in flight.
//
// Thread-safety: all methods from any thread.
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

  // Outlives all that the group does.
  Lessor(const Options& options, Group* group);

  // `done` runs once, not later than `deadline`.
  void Query(std::vector<LeaseQuery> queries, absl::Duration deadline, LeaseResultsDone done);

  // Hears of every result, in order (Host::OnResults).
  void OnApplied(absl::Span<const kv::Result> results);

 private:
  using Done = std::function<void()>;
  using Deadlines = std::vector<kv::LeaseCheckpointRequest::Deadline>;

  // State that starts over with each takeover.
  struct Term {
    absl::Duration start{};            // monotonic time of the takeover
    absl::Duration origin{};           // monotonic time that corresponds to lease time zero
    absl::Duration last_checkpoint{};  // monotonic
    size_t small_revocations = 0;      // in flight
    bool large_revocation = false;     // one is in flight, or the pause after it is running
    std::deque<GrantRef> large{};      // expired leases that wait for a large revocation
  };

  bool HasTakenOver(const paxos::Ballot& ballot);
  void TakeOver(const paxos::Ballot& ballot, Done done);
  // Gives a time to those leases of the state that have none.
  void Load(const paxos::Ballot& ballot, int64_t after, Done done);
  void RevokeExpired();
  void OnRevoked(const paxos::Ballot& ballot, const kv::LeaseRevokeRequest& request,
                 const ProposeOutcome& outcome);
  void AllowLargeRevocation(const paxos::Ballot& ballot);
  // Writes the checkpoints that are due, page by page, starting at lease ID `from`.
  void Checkpoint(const paxos::Ballot& ballot, int64_t from, Done done);
  // Precondition: the leases in `request` are kChanging.
  void ProposeCheckpoint(const paxos::Ballot& ballot, const kv::LeaseCheckpointRequest& request,
                         Done done);
  // Adds to `to_clear` the checkpoint that must be cleared before the lease can be renewed.
  LeaseResult Evaluate(const LeaseQuery& query, const kv::ReadView& view, Deadlines& to_clear)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  // Decided at this ballot. Its outcome is known unless this replica does not lead any more.
  void Propose(const paxos::Ballot& ballot, const kv::Request& request, ProposeDone done);
  bool IsActiveAt(const paxos::Ballot& ballot) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return expiry_queue_.has_value() && ballot_ == ballot;
  }
  absl::Duration Now() const { return deps_.clock->Monotonic(); }

  const Options options_;
  Group* const group_;
  const Group::Deps& deps_;

  absl::Mutex mutex_;
  paxos::Ballot ballot_ ABSL_GUARDED_BY(mutex_);  // of the last take-over
  std::optional<LeaseExpiryQueue> expiry_queue_
      ABSL_GUARDED_BY(mutex_);  // none when that ballot is over
  Term term_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LEADER_LESSOR_H_
