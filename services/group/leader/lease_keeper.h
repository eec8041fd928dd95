// Ends the leases whose time is over, and answers how long the others have left: duties of the
// leader (leader_duties.h).
//
//   take-over   A new leader says through the log that the leases are its own. Then it gives each
//               its TTL again, or what was noted of it, and an election timeout more.
//   renewal     It is answered when a quorum has confirmed, after the question came, that this
//               replica leads. Nothing goes through the log.
//   end         A lease that is over is revoked through the log: a few at a time, so that a
//               hundred thousand that end together hold up no write.
//   checkpoint  The rest of a lease that is not renewed is noted in the log for the next leader.
//
// Invariants:
//   1. A lease does not end before its TTL has passed since the last renewal was acknowledged,
//      whoever leads: what an earlier leader decided is void once the leases are taken over
//      (kv/leases.h), and a later one gives an election timeout more than any acknowledgement could
//      be late.
//   2. The log holds no shorter rest than an acknowledged renewal gave. So the first renewal after
//      a checkpoint does go through the log, as in etcd.
//
// Thread-safety: all methods from any thread.
#ifndef SYNOD_SERVICES_GROUP_LEADER_LEASE_KEEPER_H_
#define SYNOD_SERVICES_GROUP_LEADER_LEASE_KEEPER_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "absl/types/span.h"
#include "services/group/group.h"
#include "services/group/leader/lease_clock.h"
#include "services/group/leader/lease_question.h"

namespace synod::group {

class LeaseKeeper {
 public:
  struct Options {
    absl::Duration election_timeout;
  };

  // Outlives all that the group does.
  LeaseKeeper(const Options& options, Group* group);

  // `done` runs once, not later than `deadline`.
  void Ask(std::vector<LeaseQuestion> questions, absl::Duration deadline, LeaseAnswersDone done);

  // Hears of every result, in order (Host::OnResults).
  void OnApplied(absl::Span<const kv::Result> results);

 private:
  using Done = std::function<void()>;
  using Rests = std::vector<kv::LeaseCheckpointRequest::Remaining>;

  bool Took(const paxos::Ballot& ballot);
  void TakeOver(const paxos::Ballot& ballot, Done done);
  // Gives a time to those leases of the state that have none.
  void Load(const paxos::Ballot& ballot, int64_t after, Done done);
  void EndLeases();
  void OnEnded(const paxos::Ballot& ballot, int64_t id, const ProposeOutcome& outcome);
  void NoteRests(const paxos::Ballot& ballot, int64_t from, Done done);
  // Precondition: they are kChanging.
  void Note(const paxos::Ballot& ballot, Rests rests, Done done);
  // `to_note` gets what the log must hold before a lease can be renewed.
  LeaseAnswer Answer(const LeaseQuestion& question, const kv::ReadView& view, Rests& to_note)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  // Decided at this ballot. Its outcome is known unless this replica does not lead any more.
  void Propose(const paxos::Ballot& ballot, const kv::Request& request, ProposeDone done);
  bool Has(const paxos::Ballot& ballot) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return clock_.has_value() && ballot_ == ballot;
  }
  absl::Duration Now() const { return around_.clock->Monotonic(); }

  const Options options_;
  Group* const group_;
  const Group::Surroundings& around_;

  absl::Mutex mutex_;
  paxos::Ballot ballot_ ABSL_GUARDED_BY(mutex_);             // of the last take-over
  std::optional<LeaseClock> clock_ ABSL_GUARDED_BY(mutex_);  // none when that ballot is over
  size_t ending_ ABSL_GUARDED_BY(mutex_) = 0;                // revocations that were proposed
  size_t most_ending_ ABSL_GUARDED_BY(mutex_) = 1;           // at a time
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LEADER_LEASE_KEEPER_H_
