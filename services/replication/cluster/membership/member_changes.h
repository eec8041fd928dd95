// Handles membership changes and leadership transfers.
//
// The leader makes all membership changes, and other nodes forward their requests to it. The leader
// reads the latest configuration with a linearizable read, validates the change
// (membership_rules.h) and proposes the new configuration. If another change takes effect first,
// the leader retries. If the change removes the leader itself, the leader first transfers
// leadership.
//
// A removal that names the voters to keep requires all of them to be in sync and verified
// (voter_verifier.h). A join that replaces a voter requires that of a majority of the remaining
// voters, because several voters may have lost their disks.
//
// A periodic task on the leader (leader_tasks.h) promotes non-voting members that are marked for
// automatic promotion. A stale change from a former leader is harmless, because a change takes
// effect only if it is based on the latest configuration. A change therefore does not need to carry
// the leader's ballot.
//
// Thread safety: all public methods are thread-safe and non-blocking. `done` may run before the
// method returns.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBER_CHANGES_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBER_CHANGES_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/replication/cluster/membership/applied_members.h"
#include "services/replication/cluster/membership/membership_rules.h"
#include "services/replication/cluster/membership/voter_verifier.h"
#include "services/replication/cluster/status/status_cache.h"
#include "services/replication/group/pipeline/leader_tasks.h"
#include "services/replication/interface/backend.h"
#include "services/replication/interface/peer_client.h"

namespace synod::cluster {

class MemberChanges {
 public:
  struct Options {
    NodeId self;
    absl::Duration election_timeout;
    int max_silent_ticks = 0;  // A member that is silent for longer counts as disconnected.
    int max_learners = 1;      // Limit on the members that stay non-voting.
    bool strict_reconfig_check = true;  // See ObservedMembers.
    // Further requests are rejected, because every waiting request retries periodically.
    int max_changes_in_flight = 256;
  };

  // All dependencies must outlive this object.
  struct Deps {
    group::LeaderTasks* leader_tasks;
    const AppliedMembers* members;
    const StatusCache* status_cache;
    Logger* logger;
    const Clock* clock;
  };

  // The callbacks must not block. A callback that takes a `done` argument must run it exactly once,
  // before this object is destroyed.
  struct Callbacks {
    std::function<void(MonotonicTime deadline, group::ReadCallback done)> await_readable;
    // `payload` is an encoded paxos::ConfigurationChange.
    std::function<void(std::string payload, MonotonicTime deadline, group::ProposeCallback done)>
        propose;
    std::function<void(NodeId to)> transfer_leadership;
    // See PeerClient::ForwardMemberChange().
    std::function<void(NodeId leader, MemberChange change, MonotonicTime deadline,
                       ForwardedChangeCallback done)>
        forward_change;
    // Returns the random number from which the ID of a new member is derived.
    std::function<uint64_t()> random_member_id;
    // See VoterVerifier::Deps.
    std::function<kv::Revision()> applied_revision;
    std::function<void(HashQuery query, HashCallback done)> fetch_hash;
  };

  MemberChanges(Options options, Deps deps, Callbacks callbacks);

  // These two methods implement Backend::ChangeMembers() and Backend::MoveLeader(). `forwarded` is
  // true if the change came from another node, which believes that this node is the leader.
  void Change(MemberChange change, MonotonicTime deadline, bool forwarded,
              MemberChangeCallback done);
  void MoveLeader(NodeId to, MonotonicTime deadline, Backend::TransferCallback done);

  // Transfers leadership if this node is the leader and a successor is available. Always runs
  // `done`, no later than `deadline`.
  void Resign(MonotonicTime deadline, std::function<void()> done);

 private:
  struct Call;
  using CallPtr = std::shared_ptr<Call>;

  void AttemptAsLeader(const CallPtr& call);
  void ValidateAndPropose(const CallPtr& call);
  // The cluster may need a removed voter until the seal, and the caller may stop it on the reply.
  void AcknowledgeOnceSealed(const CallPtr& call);
  // Returns kNone if the voters of `next` are fit to remain, or if the change needs no such check.
  MemberRejection CheckRemainingVoters(Call& call, const paxos::Configuration& current,
                                       const paxos::Configuration& next, std::string& detail);
  void ForwardToLeader(NodeId leader, const CallPtr& call);
  void PromoteReadyMember(std::function<void()> done);

  // Returns the most up-to-date connected voter, preferably an unimpaired one, or else NodeId().
  NodeId ChooseSuccessor(const paxos::Configuration& configuration) const;
  // Asks the member `to` to become the leader. Runs `done` as soon as leadership has moved to any
  // other member. If it does not move, runs `done` at `deadline` or after one election timeout,
  // whichever is sooner.
  void TransferLeadership(NodeId to, MonotonicTime deadline, std::function<void()> done);
  // Polls `condition` until it holds, the deadline passes or the member stops. Passes its last
  // result to `done`.
  void Await(const std::function<bool()>& condition, MonotonicTime deadline,
             const std::function<void(bool)>& done);
  ObservedMembers ObserveMembers() const;
  MonotonicTime Now() const { return deps_.clock->Monotonic(); }

  const Options options_;
  const Deps deps_;
  const Callbacks callbacks_;
  VoterVerifier verifier_{{deps_.status_cache, deps_.logger, deps_.clock,
                           callbacks_.applied_revision, callbacks_.fetch_hash}};
  std::atomic<int> changes_in_flight_{0};
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBER_CHANGES_H_
