// Tests the argument and precondition checks of the scripts in deploy/local. The scripts run in a
// copy of deploy/ with the install and build steps stubbed out, so the tests cannot start a
// cluster.
#include <arpa/inet.h>
#include <sys/socket.h>
#include <unistd.h>

#include <filesystem>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

class LocalScriptsTest : public ::testing::Test {
 protected:
  LocalScriptsTest() {
    const std::string deploy_copy = directory_.path() + "/deploy";
    std::filesystem::copy(SYNOD_SOURCE_DIR "/deploy", deploy_copy,
                          std::filesystem::copy_options::recursive);
    for (const char* step : {"/packages.sh", "/build.sh"}) {
      testing::WriteFile(deploy_copy + step, "#!/bin/bash\n");
    }
  }

  testing::ProcessResult RunScript(const std::string& script,
                                   std::vector<std::string> arguments = {}) const {
    arguments.insert(arguments.begin(), directory_.path() + "/deploy/local/" + script);
    return testing::RunToCompletion({.argv = std::move(arguments)}, absl::Seconds(60));
  }

  const testing::TempDir directory_;
};

TEST_F(LocalScriptsTest, HelpHasNoSideEffects) {
  for (const char* script : {"up.sh", "down.sh", "demo.sh"}) {
    const auto result = RunScript(script, {"--help"});
    EXPECT_EQ(result.exit_code, 0) << result.error;
    EXPECT_THAT(result.output, HasSubstr(std::string("deploy/local/") + script));
    EXPECT_THAT(result.output, Not(HasSubstr("set -e")));
  }
  EXPECT_FALSE(std::filesystem::exists(directory_.path() + "/build"));
}

TEST(MaxJobsTest, RespectsLimitsOfCgroupAndItsAncestors) {
  using Files = std::map<std::string, std::string>;
  const std::pair<Files, std::string> cases[] = {
      {{{"cpu.max", "max 100000"}, {"memory.max", "max"}, {"cpu/cpu.cfs_quota_us", "-1"}}, "32"},
      {{{"cpu.max", "250000 100000"}}, "3"},
      {{{"a/memory.max", "4294967296"}, {"a/b/memory.max", "max"}}, "4"},
      {{{"a/b/memory.high", "1000"}}, "1"},
      {{{"cpu/c/cpu.cfs_quota_us", "100000"}, {"cpu/c/cpu.cfs_period_us", "50000"}}, "2"},
      {{{"memory/memory.limit_in_bytes", "5368709120"}}, "5"},
      {{{"memory/memory.limit_in_bytes", "9223372036854771712"}}, "32"}};
  for (const auto& [files, expected] : cases) {
    const testing::TempDir root;
    const auto write = [&](const std::string& name, const std::string& text) {
      std::filesystem::create_directories(std::filesystem::path(root / name).parent_path());
      testing::WriteFile(root / name, text + "\n");
    };
    write("proc/meminfo", "MemAvailable: 33554432 kB");
    write("proc/self/cgroup", "2:memory:/outside\n1:cpu:/c\n0::/a/b");
    for (const auto& [name, text] : files) write("sys/fs/cgroup/" + name, text);
    write("nproc", "#!/bin/sh\necho 64");
    std::filesystem::permissions(root / "nproc", std::filesystem::perms::owner_all);
    const auto result = testing::RunToCompletion(
        {.argv = {SYNOD_SOURCE_DIR "/deploy/max-jobs.sh", "1024", root.path()},
         .environment = {{"PATH", root.path() + ":/usr/bin:/bin"}, {"SYNOD_JOBS", ""}}},
        absl::Seconds(60));
    EXPECT_EQ(result.output + result.error, expected + "\n") << ::testing::PrintToString(files);
  }
}

TEST_F(LocalScriptsTest, RejectsUnknownArguments) {
  for (const char* script : {"up.sh", "down.sh"}) {
    const auto result = RunScript(script, {"--fast"});
    EXPECT_EQ(result.exit_code, 1);
    EXPECT_THAT(result.error, HasSubstr("unknown argument '--fast'; allowed: --"));
  }
  EXPECT_FALSE(std::filesystem::exists(directory_.path() + "/build"));
}

TEST_F(LocalScriptsTest, RejectsUnknownPolicyBeforeBuilding) {
  const std::pair<std::vector<std::string>, std::string> cases[] = {
      {{"--policy=fastest"}, "fastest"},
      {{"--tls", "--policy", "round-robin"}, "round-robin"},
      {{"--policy=round_robin random"}, "round_robin random"},
      {{"--policy=r*"}, "r*"},
      {{"--policy="}, ""},
      {{"--policy"}, ""}};
  for (const auto& [arguments, name] : cases) {
    const auto result = RunScript("up.sh", arguments);
    EXPECT_EQ(result.exit_code, 1);
    EXPECT_THAT(result.error, HasSubstr("unknown policy '" + name + "'; allowed: round_robin "));
  }
  EXPECT_FALSE(std::filesystem::exists(directory_.path() + "/build"));
}

// The test occupies one of the balancer's ports. up.sh starts the balancer last, so it would leave
// the nodes running if it did not check all ports first.
TEST_F(LocalScriptsTest, DetectsPortInUseBeforeStarting) {
  const int fd = socket(AF_INET, SOCK_STREAM, 0);
  const int reuse_address = 1;
  setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &reuse_address, sizeof(reuse_address));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(2382);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  // A bind() failure can be ignored. It means that the port is already in use, which is all that
  // this test needs.
  bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof(address));
  listen(fd, 1);
  const auto result = RunScript("up.sh");
  close(fd);
  EXPECT_EQ(result.exit_code, 1);
  EXPECT_THAT(result.error, HasSubstr("is already in use"));
  EXPECT_THAT(result.output, Not(HasSubstr("started")));
  EXPECT_FALSE(std::filesystem::exists(directory_.path() + "/build/local/nodes"));
}

TEST_F(LocalScriptsTest, RejectsInvalidPorts) {
  for (const char* port : {"80", "60000", "http"}) {
    const auto result =
        testing::RunToCompletion({.argv = {"/usr/bin/env", std::string("SYNOD_PORT=") + port,
                                           directory_.path() + "/deploy/local/up.sh"}},
                                 absl::Seconds(60));
    EXPECT_EQ(result.exit_code, 1);
    EXPECT_THAT(result.error, HasSubstr(std::string("SYNOD_PORT is '") + port + "'; expected"));
  }
}

}  // namespace
}  // namespace synod
