// Tests that both programs stop on SIGTERM within their grace periods, whatever is blocked.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

// Longer than both grace periods, with a margin for a busy machine.
constexpr absl::Duration kStopTimeout = absl::Seconds(20);
constexpr char kDeadlineMessage[] = "shutdown did not finish within";

// A node that forms its own cluster, or a balancer without a reachable backend.
class Server {
 public:
  explicit Server(const std::string& program) : ports_(testing::FreePorts(3)) {
    const auto address = [this](int i) { return testing::Loopback(ports_[i]); };
    command_.argv = {Program(program)};
    AddFlags(
        program == "synod-node"
            ? std::vector{"--data-dir=" + path("data"), "--listen-client-urls=http://" + address(0),
                          "--listen-peer-urls=http://" + address(1)}
            : std::vector<std::string>{"--listen=" + address(0), "--admin-listen=" + address(1),
                                       "--admin-grpc-listen=" + address(2), "--drain-timeout=1s"});
    if (program != "synod-node") command_.environment["SYNOD_BALANCER_BACKENDS"] = "127.0.0.1:1";
  }
  ~Server() {
    for (const int pipe : pipes_) close(pipe);
  }

  std::string path(const std::string& name) const { return directory_ / name; }
  std::string address() const { return testing::Loopback(ports_[0]); }
  std::string peer_url() const { return "http://" + testing::Loopback(ports_[1]); }
  std::string log() const { return testing::ReadFile(path("log")); }
  testing::Process& process() { return *process_; }

  void AddFlags(const std::vector<std::string>& flags) {
    command_.argv.insert(command_.argv.end(), flags.begin(), flags.end());
  }
  void Start(const std::string& log_name = "log") { process_.emplace(command_, path(log_name)); }
  bool AwaitLog(const std::string& text) const {
    return testing::Await(kStopTimeout, [&] { return absl::StrContains(log(), text); });
  }
  bool AwaitListening() const {
    return testing::Await(kStopTimeout, [&] { return testing::IsListening(address()); });
  }

  void AllowDiskHang() {
    command_.environment["LD_PRELOAD"] = SYNOD_SLOW_DISK;
    command_.environment["SLOW_DISK_FILE"] = path("sync-delay");
  }
  void HangDisk() const { testing::WriteFile(path("sync-delay"), "3600000"); }

  // Starts the server and waits until it is blocked in a DNS lookup.
  bool StartWithHungDns() {
    command_.environment["LD_PRELOAD"] = SYNOD_FAULTY_RESOLVER;
    command_.environment["HUNG_RESOLVER_FILE"] = path("lookup");
    Start();
    return testing::Await(kStopTimeout, [&] { return std::filesystem::exists(path("lookup")); });
  }

  // Starts the server with a full pipe as its standard error.
  void StartWithFullStderr() {
    MakePipe("stderr");
    pipes_.push_back(open(path("stderr").c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC));
    while (write(pipes_.back(), "x", 1) == 1) continue;
    Start("stderr");
  }

  // Starts the server as process 1 of a new PID namespace. Returns its process ID in this
  // namespace, or 0 on timeout.
  pid_t StartAsInit() {
    command_.argv.insert(command_.argv.begin(),
                         {"unshare", "--map-root-user", "--pid", "--kill-child"});
    Start();
    const std::string children =
        absl::StrCat("/proc/", process_->pid(), "/task/", process_->pid(), "/children");
    pid_t pid = 0;
    testing::Await(kStopTimeout,
                   [&] { return absl::SimpleAtoi(testing::ReadFile(children), &pid); });
    return pid;
  }

  // Creates a file whose reader blocks forever, and returns its path.
  std::string MakePipe(const std::string& name) const {
    std::filesystem::remove(path(name));
    EXPECT_EQ(mkfifo(path(name).c_str(), 0600), 0);
    return path(name);
  }
  bool AwaitPipeReader(const std::string& name) {
    return testing::Await(kStopTimeout, [&] {
      const int pipe = open(path(name).c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC);
      if (pipe >= 0) pipes_.push_back(pipe);
      return pipe >= 0;
    });
  }

  std::optional<int> Terminate() {
    process_->Signal(SIGTERM);
    return process_->WaitForExit(kStopTimeout);
  }

 private:
  const testing::TempDir directory_;
  const std::vector<int> ports_;
  testing::Command command_;
  std::vector<int> pipes_;
  std::optional<testing::Process> process_;
};

// Leaves the node with a write that is blocked in fdatasync().
void StartAndHangDisk(Server& node) {
  node.AllowDiskHang();
  node.Start();
  Client client(node.address());
  ASSERT_TRUE(
      testing::Await(kStopTimeout, [&] { return client.Put("a", "1", kStopTimeout).ok(); }));
  node.HangDisk();
  ASSERT_FALSE(client.Put("a", "2", absl::Milliseconds(300)).ok());
}

// The servers wait for their deadlines concurrently, to keep the test short.
TEST(StopSignalTest, BlockedServersExitAtDeadline) {
  Server hung_lookup("synod-balancer");
  hung_lookup.AddFlags({"--backends=dns:///nodes.test:2379"});
  ASSERT_TRUE(hung_lookup.StartWithHungDns()) << hung_lookup.log();

  Server hung_write("synod-node");
  ASSERT_NO_FATAL_FAILURE(StartAndHangDisk(hung_write));

  Server hung_startup("synod-node");
  hung_startup.AllowDiskHang();
  hung_startup.HangDisk();
  hung_startup.Start();
  ASSERT_TRUE(testing::Await(
      kStopTimeout, [&] { return std::filesystem::exists(hung_startup.path("data/log")); }));

  Server node_stderr("synod-node");
  Server balancer_stderr("synod-balancer");
  node_stderr.StartWithFullStderr();
  balancer_stderr.StartWithFullStderr();

  Server hung_reload("synod-balancer");
  testing::WriteFile(hung_reload.path("config"), "{}");
  hung_reload.AddFlags({"--config-file=" + hung_reload.path("config")});
  hung_reload.Start();
  ASSERT_TRUE(hung_reload.AwaitLog("serving"));
  hung_reload.MakePipe("config");
  hung_reload.process().Signal(SIGHUP);
  ASSERT_TRUE(hung_reload.AwaitPipeReader("config"));
  ASSERT_TRUE(hung_lookup.AwaitLog("serving"));
  ASSERT_TRUE(node_stderr.AwaitListening() && balancer_stderr.AwaitListening());

  const std::vector<Server*> servers = {&hung_write,      &hung_startup, &node_stderr,
                                        &balancer_stderr, &hung_reload,  &hung_lookup};
  for (Server* server : servers) server->process().Signal(SIGTERM);
  for (Server* server : servers) {
    EXPECT_EQ(server->process().WaitForExit(kStopTimeout), 1) << server->log();
  }
  EXPECT_THAT(hung_write.log(), HasSubstr(absl::StrCat(kDeadlineMessage, " 9s")));
  EXPECT_THAT(hung_startup.log(), HasSubstr(absl::StrCat(kDeadlineMessage, " 9s")));
  EXPECT_THAT(hung_reload.log(), HasSubstr(absl::StrCat(kDeadlineMessage, " 4s")));
}

TEST(StopSignalTest, SecondSignalExitsBlockedNodeImmediately) {
  Server node("synod-node");
  ASSERT_NO_FATAL_FAILURE(StartAndHangDisk(node));
  node.process().Signal(SIGINT);
  ASSERT_TRUE(node.AwaitLog("stopping"));
  EXPECT_EQ(node.Terminate(), 1);
  EXPECT_THAT(node.log(), HasSubstr("second signal"));
}

TEST(StopSignalTest, NodeStopsCleanlyDuringHungLookupOfPeer) {
  for (const std::string state : {"new", "existing"}) {
    Server node("synod-node");
    node.AddFlags({"--initial-cluster=default=" + node.peer_url() + ",other=http://peer.test:2380",
                   "--initial-cluster-state=" + state});
    ASSERT_TRUE(node.StartWithHungDns()) << node.log();
    EXPECT_EQ(node.Terminate(), 0) << state << node.log();
  }
}

TEST(StopSignalTest, NodeStopsDuringHungLookupOfListenAddress) {
  Server node("synod-node");
  node.AddFlags({"--listen-metrics-urls=http://self.test:2381"});
  ASSERT_TRUE(node.StartWithHungDns()) << node.log();
  EXPECT_EQ(node.Terminate(), 0) << node.log();
}

class StopSignalProgramTest : public ::testing::TestWithParam<std::string> {};
INSTANTIATE_TEST_SUITE_P(Programs, StopSignalProgramTest,
                         ::testing::Values("synod-node", "synod-balancer"));

TEST_P(StopSignalProgramTest, StopsWhileReadingCertificate) {
  Server server(GetParam());
  const std::string pipe = server.MakePipe("pem");
  server.AddFlags({"--cert-file=" + pipe, "--key-file=" + pipe});
  if (GetParam() == "synod-node") server.AddFlags({"--listen-metrics-urls=https://127.0.0.1:0"});
  server.Start();
  ASSERT_TRUE(server.AwaitPipeReader("pem")) << server.log();
  EXPECT_TRUE(server.Terminate().has_value());
}

// The kernel discards a signal for process 1 unless the process handles or blocks it.
TEST_P(StopSignalProgramTest, StopsAsInitWhileReadingConfigFile) {
  const testing::Command probe{.argv = {"unshare", "--map-root-user", "--pid", "--fork", "true"}};
  if (testing::RunToCompletion(probe, kStopTimeout).exit_code != 0) {
    GTEST_SKIP() << "cannot create a PID namespace";
  }
  Server server(GetParam());
  server.AddFlags({"--config-file=" + server.MakePipe("config")});
  const pid_t pid = server.StartAsInit();
  ASSERT_GT(pid, 0);
  ASSERT_TRUE(server.AwaitPipeReader("config")) << server.log();
  kill(pid, SIGTERM);
  EXPECT_EQ(server.process().WaitForExit(kStopTimeout), 1);
  EXPECT_THAT(server.log(), HasSubstr("interrupted while reading the configuration"));
}

}  // namespace
}  // namespace synod::e2e
