// Runs the Rust etcd client against Synod.
#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/clients/support/etcd_clusters.h"

namespace synod::clients {
namespace {

TEST(RustClientsTest, EtcdClientWorksAndSurvivesFaults) {
  if (InstallDir("rust").empty()) GTEST_SKIP() << "Cargo is missing";
  const Argv client = {InstallDir("rust") + "/etcd_client"};
  EtcdClusters().ExpectClientPasses(client);
  ExpectClientSurvivesFaults(client);
}

}  // namespace
}  // namespace synod::clients
