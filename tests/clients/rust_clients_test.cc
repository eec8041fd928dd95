// Clients in Rust.
#include "gtest/gtest.h"
#include "tests/clients/clients.h"
#include "tests/clients/etcd_clusters.h"

namespace synod::clients {
namespace {

TEST(RustClientsTest, EtcdClientIsServedAndSurvivesFaults) {
  if (InstalledFor("rust").empty()) GTEST_SKIP() << "Cargo is missing";
  const Argv client = {InstalledFor("rust") + "/etcd_client"};
  EtcdClusters().ExpectServed(client);
  ExpectToSurviveFaults(client);
}

}  // namespace
}  // namespace synod::clients
