#include "tests/e2e/support/local_cluster.h"

#include <filesystem>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

constexpr absl::Duration kCommandTimeout = absl::Seconds(60);

constexpr int kNodeCount = 3;
constexpr int kPortsPerProcess = 4;

bool ClaimPorts(int base_port, int shards) {
  for (int node = 0; node <= kNodeCount; ++node) {
    for (int i = 0; i < kPortsPerProcess * shards; ++i) {
      if (!testing::ClaimPort(node * 10'000 + base_port + i)) return false;
    }
  }
  return true;
}

// The balancer listens on the base port, and node N on the base port plus N * 10,000. The base port
// is limited so that the third node's ports stay below 32768, where the ephemeral port range
// begins.
int FindFreeBasePort(int shards) {
  int port = 2400;
  for (; !ClaimPorts(port, shards); port += kPortsPerProcess)
    SYNOD_CHECK(port < 2760) << "no free ports";
  return port;
}

}  // namespace

LocalCluster::LocalCluster(bool tls, int shards)
    : use_tls_(tls), base_port_(FindFreeBasePort(shards)) {
  std::filesystem::copy(SYNOD_SOURCE_DIR "/deploy", directory_ / "deploy",
                        std::filesystem::copy_options::recursive);
  for (const char* script : {"deploy/packages.sh", "deploy/build.sh"}) {
    testing::WriteFile(directory_ / script, "#!/bin/bash\n");
  }
  std::filesystem::create_directories(directory_ / "build/release");
  std::filesystem::create_symlink(std::filesystem::path(Program("synod-node")).parent_path(),
                                  directory_ / "build/release/bin");
  const auto result = Run(absl::StrCat("SYNOD_SHARDS=", shards, " SYNOD_PORT=", base_port_,
                                       " deploy/local/up.sh", use_tls_ ? " --tls" : ""));
  EXPECT_EQ(result.exit_code, 0) << result.output << result.error
                                 << Run("tail -n 30 build/local/*.log").output;
}

LocalCluster::~LocalCluster() {
  Run("deploy/local/down.sh");
}

std::string LocalCluster::endpoint(int node) const {
  return absl::StrCat(use_tls_ ? "https" : "http", "://127.0.0.1:", port(node));
}

std::string LocalCluster::ca_file() const {
  return use_tls_ ? directory_ / "build/local/tls/ca.crt" : "";
}

testing::ProcessResult LocalCluster::Run(const std::string& command_line) const {
  return testing::RunToCompletion(
      {.argv = {"/bin/bash", "-c", absl::StrCat("cd ", directory_.path(), " && ", command_line)}},
      kCommandTimeout);
}

}  // namespace synod::e2e
