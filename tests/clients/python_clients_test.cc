// Runs etcd and gRPC clients written in Python against Synod.
#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/clients/support/etcd_clusters.h"
#include "tests/clients/support/interop_servers.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::clients {
namespace {

class PythonClientsTest : public ::testing::Test {
 protected:
  void SetUp() override {
    if (InstallDir("python").empty()) GTEST_SKIP() << "pip is missing";
  }
};

TEST_F(PythonClientsTest, SupportsEtcd3AndPatroni) {
  const EtcdClusters clusters;
  clusters.ExpectClientPasses(PythonProgram("etcd_client.py"));
  clusters.ExpectClientPasses(PythonProgram("patroni_client.py"));
}

TEST_F(PythonClientsTest, Etcd3AndPatroniSurviveFaults) {
  ExpectClientSurvivesFaults(PythonProgram("etcd_client.py"));
  ExpectClientSurvivesFaults(PythonProgram("patroni_client.py"));
}

// grpcio does not ship an interop client, so python/interop_client.py implements the cases.
TEST_F(PythonClientsTest, PassesGrpcInteropCases) {
  const InteropServers servers;
  for (const InteropServers::Target& target : servers.targets()) {
    const std::string ca_file = target.tls ? servers.ca_file() : "";
    ExpectSuccess(PythonProgram("interop_client.py") +
                  Argv{testing::Loopback(target.port), ca_file} + InteropCases());
  }
}

}  // namespace
}  // namespace synod::clients
