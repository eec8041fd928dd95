// Questions of this node's clients about leases, which only the leader can answer: asks it, here or
// over the link, again and again until it can or the time is over. So clients hear nothing of a
// change of leader but that it takes a moment.
//
// Thread-safety: Ask from any thread. It never blocks; `done` may run before it returns.
#ifndef SYNOD_SERVICES_NODE_LEASE_ROUTER_H_
#define SYNOD_SERVICES_NODE_LEASE_ROUTER_H_

#include <memory>

#include "absl/time/time.h"
#include "common/base/clock.h"
#include "services/group/leader/leader_tasks.h"
#include "services/group/leader/lease_query.h"
#include "services/group/leader/lessor.h"
#include "services/node/status_cache.h"
#include "services/peers/calls/lease_link.h"

namespace synod::node {

class LeaseRouter {
 public:
  // Outlive this.
  struct Deps {
    group::LeaderTasks* leader_tasks;
    group::Lessor* lessor;
    peers::LeaseLink* link;
    const StatusCache* status_cache;
    const Clock* clock;
  };

  explicit LeaseRouter(const Deps& deps) : deps_(deps) {}

  void Query(const group::LeaseQuery& query, absl::Duration deadline, group::LeaseDone done);

 private:
  struct Call;
  using CallPtr = std::shared_ptr<Call>;

  void Attempt(const CallPtr& call);
  void OnResult(const CallPtr& call, const group::LeaseResult& result);
  void RetryLater(const CallPtr& call);

  const Deps deps_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_LEASE_ROUTER_H_
