// Tests that a node and a balancer with a low file descriptor limit keep serving while all of their
// ports are flooded with idle connections.
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/limits/descriptor_budget.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/incompressible.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

using testing::Loopback;

constexpr int kDescriptorLimit = 512;
constexpr int kFloodConnections = kDescriptorLimit + 50;

class DescriptorsTest : public ::testing::Test {
 protected:
  enum Port { kClient, kPeer, kMetrics, kBalancer, kAdminHttp, kAdminGrpc, kPortCount };

  void SetUp() override {
    if (DescriptorBudget::ForProcess().reserved < kPortCount * kFloodConnections / 2 + 100) {
      GTEST_SKIP() << "the file descriptor limit is too low";
    }
    node_ = StartWithDescriptorLimit(
        "synod-node",
        {"--data-dir=" + (directory_ / "data"), "--listen-client-urls=http://" + Address(kClient),
         "--listen-peer-urls=http://" + Address(kPeer),
         "--listen-metrics-urls=http://" + Address(kMetrics)});
    balancer_ = StartWithDescriptorLimit(
        "synod-balancer",
        {"--backends=" + Address(kClient), "--listen=" + Address(kBalancer), "--threads=2",
         "--admin-listen=" + Address(kAdminHttp), "--admin-grpc-listen=" + Address(kAdminGrpc)});
    ASSERT_TRUE(testing::Await(kTimeout, [&] { return HttpStatus(kAdminHttp, "/health") == 200; }));
  }

  void TearDown() override {
    for (const int fd : sockets_) close(fd);
  }

  std::unique_ptr<testing::Process> StartWithDescriptorLimit(
      const std::string& program, const std::vector<std::string>& flags) {
    testing::Command command{{"/bin/bash", "-c",
                              absl::StrCat("ulimit -n ", kDescriptorLimit, " && exec \"$@\""), "-",
                              Program(program)}};
    command.argv.insert(command.argv.end(), flags.begin(), flags.end());
    return std::make_unique<testing::Process>(command, directory_ / (program + ".log"));
  }

  void Flood(Port port) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(static_cast<uint16_t>(ports_[port]));
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    for (int i = 0; i < kFloodConnections; ++i) {
      sockets_.push_back(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
      ASSERT_EQ(connect(sockets_.back(), reinterpret_cast<sockaddr*>(&address), sizeof address), 0);
    }
  }

  std::string Address(Port port) const { return Loopback(ports_[port]); }
  int HttpStatus(Port port, const std::string& path) const {
    return testing::HttpGet(Address(port), path).status;
  }
  testing::ProcessResult RunSynodctl(std::vector<std::string> arguments,
                                     const std::string& input = "") const {
    arguments.insert(arguments.begin(), {Program("synodctl"), "--endpoints=" + Address(kBalancer),
                                         "--admin=" + Address(kAdminGrpc)});
    return testing::RunToCompletion({.argv = arguments, .input = input}, kTimeout);
  }

  const std::vector<int> ports_ = testing::FreePorts(kPortCount);
  const testing::TempDir directory_;
  std::unique_ptr<testing::Process> node_;
  std::unique_ptr<testing::Process> balancer_;
  std::vector<int> sockets_;
};

TEST_F(DescriptorsTest, IdleConnectionFloodDoesNotBlockClients) {
  for (const Port port : {kMetrics, kPeer, kClient, kAdminGrpc, kAdminHttp, kBalancer}) Flood(port);
  for (const Port port : {kMetrics, kClient, kAdminHttp, kBalancer}) {
    EXPECT_EQ(HttpStatus(port, "/health"), 200) << port;
  }
  EXPECT_EQ(HttpStatus(kPeer, "/"), 404);
  EXPECT_EQ(RunSynodctl({"lb", "status"}).exit_code, 0);
  // Write enough data to make the storage layer open new files.
  for (int i = 0; i < 18; ++i) {
    const testing::ProcessResult put =
        RunSynodctl({"put", absl::StrCat("key", i)}, testing::IncompressibleText(1 << 20));
    ASSERT_EQ(put.exit_code, 0) << put.error;
  }
  EXPECT_TRUE(node_->IsRunning());
  EXPECT_TRUE(balancer_->IsRunning());
}

}  // namespace
}  // namespace synod::e2e
