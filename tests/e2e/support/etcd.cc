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
  const std::string build_dir = SYNOD_SOURCE_DIR "/build/clients/go/";
  if (!std::filesystem::exists(build_dir)) return {"Newest", "", ""};
  return {"Newest", build_dir + "etcd", build_dir + "etcdctl"};
}

Etcd::Etcd(const EtcdOptions& options) {
  const std::vector<int> ports = testing::FreePorts(2);
  address_ = testing::Loopback(ports[0]);
  const std::string client_url = "http://" + address_;
  const std::string peer_url = "http://" + testing::Loopback(ports[1]);
  const std::vector<std::string> identity_flags = {
      "--name=e", "--data-dir=" + directory_.path() + "/data",
      "--initial-advertise-peer-urls=" + peer_url, "--initial-cluster=e=" + peer_url};
  const auto with_identity_flags = [&](std::vector<std::string> argv) {
    argv.insert(argv.end(), identity_flags.begin(), identity_flags.end());
    return testing::Command{.argv = std::move(argv), .environment = {{"ETCDCTL_API", "3"}}};
  };
  if (!options.restore_command.empty()) {
    const auto result =
        testing::RunToCompletion(with_identity_flags(options.restore_command), absl::Seconds(30));
    EXPECT_EQ(result.exit_code, 0) << result.output << result.error;
  }
  const std::string program =
      options.program.empty() ? testing::FindProgram("etcd") : options.program;
  testing::Command command = with_identity_flags({program, "--listen-client-urls=" + client_url,
                                                  "--advertise-client-urls=" + client_url,
                                                  "--listen-peer-urls=" + peer_url});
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
