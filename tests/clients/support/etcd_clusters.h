// Clusters for testing etcd clients: one with TLS, one without, and one with injected faults.
#ifndef SYNOD_TESTS_CLIENTS_SUPPORT_ETCD_CLUSTERS_H_
#define SYNOD_TESTS_CLIENTS_SUPPORT_ETCD_CLUSTERS_H_

#include "tests/clients/support/clients.h"
#include "tests/e2e/support/local_cluster.h"

namespace synod::clients {

class EtcdClusters {
 public:
  // Runs the client against every node and against the balancer, both with and without TLS.
  void ExpectClientPasses(const Argv& client) const;

 private:
  const e2e::LocalCluster plaintext_cluster_{/*tls=*/false};
  const e2e::LocalCluster tls_cluster_{/*tls=*/true};
};

// Starts a new cluster and runs several instances of the client concurrently: one per node and one
// for the balancer. While they run, this function kills the leader, pauses the next leader and then
// pauses a follower. Every instance must make progress after each fault and exit successfully.
void ExpectClientSurvivesFaults(const Argv& client);

}  // namespace synod::clients

#endif  // SYNOD_TESTS_CLIENTS_SUPPORT_ETCD_CLUSTERS_H_
