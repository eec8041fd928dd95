// Clients in Go.
#include <string>

#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "tests/clients/clients.h"
#include "tests/clients/etcd_clusters.h"
#include "tests/clients/interop_servers.h"

namespace synod::clients {
namespace {

class GoClientsTest : public ::testing::Test {
 protected:
  void SetUp() override {
    if (go_.empty()) GTEST_SKIP() << "Go is missing, or too old for go/go.mod";
  }

  const std::string go_ = InstalledFor("go");
};

TEST_F(GoClientsTest, EtcdctlGrpcurlAndEtcdsClientAreServed) {
  const EtcdClusters clusters;
  clusters.ExpectServed({go_ + "/etcd_client"});
  clusters.ExpectServed({go_ + "/etcd_client-3.5.0"});
  clusters.ExpectServed({Script("etcdctl.sh"), go_ + "/etcdctl"});
  clusters.ExpectServed({Script("grpcurl.sh"), go_ + "/grpcurl"});
}

TEST_F(GoClientsTest, EtcdsClientSurvivesFaults) {
  ExpectToSurviveFaults({go_ + "/etcd_client"});
  ExpectToSurviveFaults({go_ + "/etcd_client-3.5.0"});
}

TEST_F(GoClientsTest, KubernetesSurvivesFaults) {
  ExpectToSurviveFaults({go_ + "/kubernetes"});
}

// By the client that grpc-go publishes.
TEST_F(GoClientsTest, GrpcsInteropCasesPass) {
  const InteropServers servers;
  for (const InteropServers::Place& place : servers.places()) {
    for (const std::string& name : InteropCases()) {
      const Argv argv = {go_ + "/interop_client", "-server_host=127.0.0.1",
                         absl::StrCat("-server_port=", place.port), "-test_case=" + name};
      const Argv tls_flags = {"-use_tls", "-use_test_ca", "-ca_file=" + servers.authority()};
      ExpectSuccess(place.tls ? argv + tls_flags : argv);
    }
  }
}

}  // namespace
}  // namespace synod::clients
