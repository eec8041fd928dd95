// Routes lease queries from this node's clients to the leader, either locally or over a peer link.
// Queries are retried until they succeed or their deadline expires, so clients see a leader change
// only as a delay.
//
// Thread safety: Query() is thread-safe and never blocks. `done` may run before Query() returns.
#ifndef SYNOD_SERVICES_CLUSTER_LEASE_LEASE_ROUTER_H_
#define SYNOD_SERVICES_CLUSTER_LEASE_LEASE_ROUTER_H_

#include <memory>

#include "absl/time/time.h"
#include "common/base/clock.h"
#include "services/cluster/interface/lease_query.h"
#include "services/cluster/lease/lessor.h"
#include "services/cluster/status/status_cache.h"
#include "services/group/pipeline/leader_tasks.h"
#include "services/peers/calls/lease_link.h"

namespace synod::cluster {

class LeaseRouter {
 public:
  // All dependencies must outlive the router.
  struct Deps {
    group::LeaderTasks* leader_tasks;
    Lessor* lessor;
    peers::LeaseLink* link;
    const StatusCache* status_cache;
    const Clock* clock;
  };

  explicit LeaseRouter(const Deps& deps) : deps_(deps) {}

  void Query(const LeaseQuery& query, absl::Duration deadline, LeaseOutcomeCallback done);

 private:
  struct Call;
  using CallPtr = std::shared_ptr<Call>;

  void Attempt(const CallPtr& call);
  void OnResult(const CallPtr& call, const LeaseResult& result);
  void RetryLater(const CallPtr& call);

  const Deps deps_;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_LEASE_LEASE_ROUTER_H_
