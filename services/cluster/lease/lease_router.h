// Forwards clients' lease renewals and TTL queries to the Lessor on the leader.
//
// Thread safety: Query() is thread-safe and never blocks. `done` may run before Query() returns.
#ifndef SYNOD_SERVICES_CLUSTER_LEASE_LEASE_ROUTER_H_
#define SYNOD_SERVICES_CLUSTER_LEASE_LEASE_ROUTER_H_

#include "common/base/monotonic_time.h"
#include "services/cluster/interface/lease_query.h"
#include "services/cluster/interface/peer_client.h"
#include "services/cluster/lease/lessor.h"
#include "services/cluster/status/leader_call.h"

namespace synod::cluster {

class LeaseRouter {
 public:
  // All dependencies must outlive the router.
  LeaseRouter(const LeaderCall::Deps& call_deps, Lessor* lessor, PeerClient* peers)
      : call_deps_(call_deps), lessor_(lessor), peers_(peers) {}

  // Retries the query until the leader has evaluated it. If `deadline` passes first, the query
  // fails with kTimeout, or with kNoLeader if no leader is known.
  void Query(const LeaseQuery& query, MonotonicTime deadline, LeaseOutcomeCallback done);

 private:
  class Call;

  const LeaderCall::Deps call_deps_;
  Lessor* const lessor_;
  PeerClient* const peers_;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_LEASE_LEASE_ROUTER_H_
