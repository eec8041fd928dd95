// Runs a Kubernetes API server against Synod.
#include <string>

#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/clients/support/etcd_clusters.h"

namespace synod::clients {
namespace {

TEST(KubernetesClientsTest, ApiServerSurvivesFaults) {
  const std::string directory = InstallDir("kubernetes");
  if (directory.empty()) GTEST_SKIP() << "Go is missing, or too old for go/go.mod";
  ExpectClientSurvivesFaults({directory + "/kubernetes"});
}

}  // namespace
}  // namespace synod::clients
