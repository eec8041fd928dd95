// Questions of this node's clients about leases, which only the leader can answer: asks it, here or
// over the link, again and again until it can or the time is over. So clients hear nothing of a
// change of leader but that it takes a moment.
//
// Thread-safety: Ask from any thread. It never blocks; `done` may run before it returns.
#ifndef SYNOD_SERVICES_NODE_LEASE_CALLS_H_
#define SYNOD_SERVICES_NODE_LEASE_CALLS_H_

#include <memory>

#include "absl/time/time.h"
#include "common/clock.h"
#include "services/group/leader/leader_duties.h"
#include "services/group/leader/lease_keeper.h"
#include "services/group/leader/lease_question.h"
#include "services/node/status_board.h"
#include "services/peers/lease_link.h"

namespace synod::node {

class LeaseCalls {
 public:
  // Outlive this.
  struct Shared {
    group::LeaderDuties* duties;
    group::LeaseKeeper* keeper;
    peers::LeaseLink* link;
    const StatusBoard* board;
    const Clock* clock;
  };

  explicit LeaseCalls(const Shared& shared) : shared_(shared) {}

  void Ask(const group::LeaseQuestion& question, absl::Duration deadline, group::LeaseDone done);

 private:
  struct Call;
  using CallPtr = std::shared_ptr<Call>;

  void Try(const CallPtr& call);
  void OnAnswer(const CallPtr& call, const group::LeaseAnswer& answer);
  void TryLater(const CallPtr& call);

  const Shared shared_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_LEASE_CALLS_H_
