// Changes of the members that clients ask for, and of the leader on request.
//
// The leader makes every change; another node that is asked for one sends it there. The leader
// reads the newest configuration (a linearizable read), applies the rules (membership.h) and
// proposes the result; when another change came first, it starts anew. A leader that is to be
// removed transfers leadership first.
//
// It is a duty of the leader (leader_tasks.h) to give non-voting members that wait for it their
// vote. No change needs to say at which ballot it was decided: it is void unless it follows the
// newest configuration.
//
// Thread-safety: the public methods from any thread. None blocks; `done` may run before they
// return.
#ifndef SYNOD_SERVICES_NODE_MEMBER_CHANGES_H_
#define SYNOD_SERVICES_NODE_MEMBER_CHANGES_H_

#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/api/backend.h"
#include "services/group/apply/applied_members.h"
#include "services/group/leader/leader_tasks.h"
#include "services/node/membership.h"
#include "services/node/status_cache.h"

namespace synod::node {

class MemberChanges {
 public:
  struct Options {
    NodeId self;
    absl::Duration election_timeout;
    int max_silent_ticks = 0;  // a member that has been silent for longer is not connected
  };

  // Outlive this.
  struct Deps {
    group::LeaderTasks* leader_tasks;
    const group::AppliedMembers* members;
    const StatusCache* status_cache;
    Logger* log;
    const Clock* clock;
  };

  // Must not block. What they are given to run they run once, before this is gone.
  struct Callbacks {
    std::function<void(absl::Duration deadline, group::ReadableDone done)> await_readable;
    // `payload` is an encoded paxos::ConfigurationChange.
    std::function<void(std::string payload, absl::Duration deadline, group::ProposeDone done)>
        propose;
    std::function<void(NodeId to)> transfer;
    // Hands the change to the leader; ends as peers::AskForChange, and with Cancelled
    // soon after the node has begun to stop.
    std::function<void(NodeId leader, group::MemberChange change, absl::Duration deadline,
                       std::function<void(absl::StatusOr<group::MemberOutcome>)> done)>
        forward_change;
  };

  MemberChanges(Options options, Deps deps, Callbacks callbacks);

  // See api::Backend. `handed_on`: by another node, which takes this one for the leader.
  void Change(group::MemberChange change, absl::Duration deadline, bool forwarded,
              group::MembersDone done);
  void MoveLeader(NodeId to, absl::Duration deadline, api::Backend::TransferDone done);

  // Transfers leadership if this node leads and another one can take over. Then runs `done`; not
  // later than the deadline.
  void Resign(absl::Duration deadline, std::function<void()> done);

 private:
  struct Call;
  using CallPtr = std::shared_ptr<Call>;

  void Attempt(const CallPtr& call);
  // When there is no time left, it ends with `failure`.
  void RetryLater(const CallPtr& call, group::Failure failure);
  void AttemptAsLeader(const CallPtr& call);
  void ValidateAndPropose(const CallPtr& call);
  void ForwardToLeader(NodeId leader, const CallPtr& call);
  void PromoteReadyMember(std::function<void()> done);

  // Of the voters that are there, the one that has least to catch up; NodeId() when none is.
  NodeId Successor(const paxos::Configuration& configuration) const;
  // `then` runs when another one leads, or an election timeout later.
  void TransferLeadership(NodeId to, absl::Duration deadline, std::function<void()> done);
  void AwaitSuccessor(absl::Duration deadline, std::function<void()> done);
  ObservedMembers Observe() const;
  absl::Duration Now() const { return deps_.clock->Monotonic(); }

  const Options options_;
  const Deps deps_;
  const Callbacks callbacks_;
  std::atomic<int> in_flight_{0};  // changes without an answer yet
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_MEMBER_CHANGES_H_
