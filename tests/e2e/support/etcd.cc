#include "tests/e2e/support/etcd.h"

#include <filesystem>
#include <vector>

#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {

EtcdRelease DebianEtcd() {
  return {"Debian", testing::FindProgram("etcd"), testing::FindProgram("etcdctl"), true};
}

EtcdRelease NewestEtcd() {
  const std::string built = SYNOD_SOURCE_DIR "/build/clients/go/";
  if (!std::filesystem::exists(built)) return {"Newest", "", ""};
  return {"Newest", built + "etcd", built + "etcdctl"};
}

Etcd::Etcd(const EtcdOptions& options) {
  const std::vector<int> ports = testing::FreePorts(2);
  address_ = testing::Loopback(ports[0]);
  const std::string client = "http://" + address_;
  const std::string peer = "http://" + testing::Loopback(ports[1]);
  const std::vector<std::string> identity = {
      "--name=e", "--data-dir=" + directory_.path() + "/data",
      "--initial-advertise-peer-urls=" + peer, "--initial-cluster=e=" + peer};
  const auto with_identity = [&](std::vector<std::string> argv) {
    argv.insert(argv.end(), identity.begin(), identity.end());
    return testing::Command{.argv = std::move(argv), .environment = {{"ETCDCTL_API", "3"}}};
  };
  if (!options.restore.empty()) {
    const auto restored =
        testing::RunToCompletion(with_identity(options.restore), absl::Seconds(30));
    EXPECT_EQ(restored.exit_code, 0) << restored.output << restored.error;
  }
  const std::string program =
      options.program.empty() ? testing::FindProgram("etcd") : options.program;
  testing::Command command =
      with_identity({program, "--listen-client-urls=" + client, "--advertise-client-urls=" + client,
                     "--listen-peer-urls=" + peer});
  command.argv.insert(command.argv.end(), options.flags.begin(), options.flags.end());
  process_ = std::make_unique<testing::Process>(command, directory_.path() + "/log");
}

bool Etcd::AwaitServing() const {
  Client client(address_);
  return testing::Await(absl::Seconds(30), [&] {
    etcdserverpb::RangeResponse response;
    return client.Get("a key", Read::kLinearizable, absl::Seconds(1), &response).ok();
  });
}

}  // namespace synod::e2e
