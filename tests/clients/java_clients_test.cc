// Runs etcd and gRPC clients written in Java against Synod.
#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/clients/support/etcd_clusters.h"
#include "tests/clients/support/interop_servers.h"

namespace synod::clients {
namespace {

class JavaClientsTest : public ::testing::Test {
 protected:
  void SetUp() override {
    if (InstallDir("java").empty()) GTEST_SKIP() << "javac or Maven is missing";
  }
};

// Tier: release
TEST_F(JavaClientsTest, SupportsJetcd) {
  const EtcdClusters clusters;
  clusters.ExpectClientPasses(JavaProgram("EtcdClient"));
}

TEST_F(JavaClientsTest, JetcdSurvivesFaults) {
  ExpectClientSurvivesFaults(JavaProgram("EtcdClient"));
}

// Uses the interop client of grpc-java. TLS targets are skipped because the client does not accept
// a custom CA.
TEST_F(JavaClientsTest, PassesGrpcInteropCases) {
  const Argv compression_cases = {"client_compressed_unary_noprobe",
                                  "client_compressed_streaming_noprobe"};
  const InteropServers servers;
  for (const InteropServers::Target& target : servers.targets()) {
    if (target.tls) continue;
    ExpectSuccess(JavaProgram("InteropClient") + Argv{absl::StrCat(target.port)} + InteropCases() +
                  compression_cases);
  }
}

}  // namespace
}  // namespace synod::clients
