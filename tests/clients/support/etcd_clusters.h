// Clusters for clients of etcd: one with TLS, one without, and one with faults.
#ifndef SYNOD_TESTS_CLIENTS_SUPPORT_ETCD_CLUSTERS_H_
#define SYNOD_TESTS_CLIENTS_SUPPORT_ETCD_CLUSTERS_H_

#include "tests/clients/support/clients.h"
#include "tests/e2e/support/local_cluster.h"

namespace synod::clients {

class EtcdClusters {
 public:
  // Runs the client at each node and through the front door of both clusters.
  void ExpectClientPasses(const Argv& client) const;

 private:
  const e2e::LocalCluster plain_{/*tls=*/false};
  const e2e::LocalCluster secure_{/*tls=*/true};
};

// Runs the client at each node and through the front door of a cluster of its own, all at once,
// while the leader is killed, the next one paused, and then a follower. Each must go on after each
// fault, and succeed in the end.
void ExpectToSurviveFaults(const Argv& client);

}  // namespace synod::clients

#endif  // SYNOD_TESTS_CLIENTS_SUPPORT_ETCD_CLUSTERS_H_
