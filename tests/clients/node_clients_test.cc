// Runs the Node.js etcd client against Synod.
#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/clients/support/etcd_clusters.h"

namespace synod::clients {
namespace {

TEST(NodeClientsTest, Etcd3WorksAndSurvivesFaults) {
  if (InstallDir("node").empty()) GTEST_SKIP() << "npm is missing";
  const Argv client = NodeProgram("etcd_client.js");
  EtcdClusters().ExpectClientPasses(client);
  ExpectClientSurvivesFaults(client);
}

}  // namespace
}  // namespace synod::clients
