// Clients in Python.
#include "gtest/gtest.h"
#include "tests/clients/clients.h"
#include "tests/clients/etcd_clusters.h"
#include "tests/clients/interop_servers.h"
#include "tests/support/tcp_ports.h"

namespace synod::clients {
namespace {

class PythonClientsTest : public ::testing::Test {
 protected:
  void SetUp() override {
    if (InstalledFor("python").empty()) GTEST_SKIP() << "Python's pip is missing";
  }
};

TEST_F(PythonClientsTest, Etcd3AndPatroniAreServed) {
  const EtcdClusters clusters;
  clusters.ExpectServed(PythonProgram("etcd_client.py"));
  clusters.ExpectServed(PythonProgram("patroni_client.py"));
}

TEST_F(PythonClientsTest, Etcd3AndPatroniSurviveFaults) {
  ExpectToSurviveFaults(PythonProgram("etcd_client.py"));
  ExpectToSurviveFaults(PythonProgram("patroni_client.py"));
}

// gRPC's C core publishes no client in Python, so the cases are ours.
TEST_F(PythonClientsTest, GrpcsInteropCasesPass) {
  const InteropServers servers;
  for (const InteropServers::Place& place : servers.places()) {
    const std::string authority = place.tls ? servers.authority() : "";
    ExpectSuccess(PythonProgram("interop_client.py") +
                  Argv{testing::Loopback(place.port), authority} + InteropCases());
  }
}

}  // namespace
}  // namespace synod::clients
