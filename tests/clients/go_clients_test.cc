// Runs etcd and gRPC clients written in Go against Synod.
#include <string>

#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/clients/support/etcd_clusters.h"
#include "tests/clients/support/interop_servers.h"

namespace synod::clients {
namespace {

class GoClientsTest : public ::testing::Test {
 protected:
  void SetUp() override {
    if (go_.empty()) GTEST_SKIP() << "Go is missing, or too old for go/go.mod";
  }

  const std::string go_ = InstallDir("go");
};

TEST_F(GoClientsTest, SupportsClientv3EtcdctlAndGrpcurl) {
  const EtcdClusters clusters;
  clusters.ExpectClientPasses({go_ + "/etcd_client"});
  clusters.ExpectClientPasses({go_ + "/etcd_client-3.5.0"});
  clusters.ExpectClientPasses({Script("etcdctl.sh"), go_ + "/etcdctl"});
  clusters.ExpectClientPasses({Script("grpcurl.sh"), go_ + "/grpcurl"});
}

TEST_F(GoClientsTest, Clientv3SurvivesFaults) {
  ExpectClientSurvivesFaults({go_ + "/etcd_client"});
  ExpectClientSurvivesFaults({go_ + "/etcd_client-3.5.0"});
}

// Uses the interop client of grpc-go.
TEST_F(GoClientsTest, PassesGrpcInteropCases) {
  const InteropServers servers;
  for (const InteropServers::Target& target : servers.targets()) {
    for (const std::string& name : InteropCases()) {
      const Argv argv = {go_ + "/interop_client", "-server_host=127.0.0.1",
                         absl::StrCat("-server_port=", target.port), "-test_case=" + name};
      const Argv tls_flags = {"-use_tls", "-use_test_ca", "-ca_file=" + servers.ca_file()};
      ExpectSuccess(target.tls ? argv + tls_flags : argv);
    }
  }
}

}  // namespace
}  // namespace synod::clients
