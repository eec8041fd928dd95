// Tests that use clients from Debian packages.
#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/clients/support/etcd_clusters.h"
#include "tests/support/process/process.h"

namespace synod::clients {
namespace {

TEST(DebianClientsTest, SupportsEtcdctlAndCurl) {
  const EtcdClusters clusters;
  clusters.ExpectClientPasses({Script("etcdctl.sh"), testing::FindProgram("etcdctl")});
  clusters.ExpectClientPasses({Script("curl.sh"), "curl"});
}

}  // namespace
}  // namespace synod::clients
